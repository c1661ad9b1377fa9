package helm

import (
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
)

func TestRenderingCreatesNoCertificate(t *testing.T) {
	testtier.In(t, testtier.Helm)
	const values = "image=u,auth.secret=s,edges.count=1,clusterTLS=generated"
	first, err := render(t, "--set", values)
	second, _ := render(t, "--set", values)
	if err != nil || first != second || strings.Contains(first, "kind: Secret") || !strings.Contains(first, "chart-certificates") {
		t.Errorf("%v: %s", err, first)
	}
	if edges, _ := render(t, "--set", values, "--show-only", "templates/edges.yaml"); !strings.Contains(edges, "edge.key") || strings.Contains(edges, "node.key") {
		t.Errorf("edges do not get their own key alone: %s", edges)
	}
}

// The test is not parallel, because the releases of one process have the same addresses.
func TestANewReleaseGetsCertificatesOnce(t *testing.T) {
	testtier.In(t, testtier.Helm)
	const secret = namespace + "/secrets/prod-ursula-cluster-tls"
	r := newRelease(t)
	r.install(r.chart, "image=ursula:new,edges.count=1")
	r.requireService("prod-ursula-edge")
	if status := r.ctl("status", "--json"); !strings.Contains(status, `"tls"`) {
		t.Errorf("the cluster port has no certificates: %s", status)
	}
	var created, kept struct {
		Metadata struct{ ResourceVersion string }
	}
	r.api.do(t, "GET", secret, nil, &created)

	before := r.awaitRollout()
	r.upgrade("edges.count=0")
	r.requireRefusal("clusterTLS=insecure", "with and without TLS")
	r.api.do(t, "GET", secret, nil, &kept)
	if after := r.awaitRollout(); kept != created || !slices.Equal(before, after) {
		t.Errorf("an upgrade has changed the Secret from %v to %v, or the pods from %v to %v", created, kept, before, after)
	}
	r.api.do(t, "DELETE", secret, nil, nil)
	r.requireRefusal("edges.count=0", "is gone")
}
