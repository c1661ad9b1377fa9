// Package kubernetes follows docs/operate/kubernetes*.md on a complete Kubernetes cluster: three
// hosts with real kubelets and containerd, a scheduler, DNS and kube-proxy. Clients append
// throughout, and every append is checked.
//
// The cluster lives in namespaces, cgroups and a directory of its own (machine.sh), and needs root
// and cgroup v1. Nothing enforces the NetworkPolicy or resizes volumes. To run one scenario:
//
//	make test-kubernetes SCENARIO=restore
package kubernetes

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.OwnTarget

func TestMain(m *testing.M) { harness.Main(m) }

func TestOnKubelets(t *testing.T) {
	testtier.LongOnly(t)
	dir := os.Getenv(dirVar)
	if dir == "" {
		isolate(t)
		return
	}
	c := startCluster(t, dir)
	t.Run("install", func(t *testing.T) { c.install(t, thisRelease).verify() })
	// This test cordons a host, so it runs alone.
	t.Run("eviction", func(t *testing.T) { evict(c.install(t, thisRelease)) })
	for _, scenario := range []struct {
		name  string
		first version
		run   func(*release)
	}{
		{"upgrade", lastRelease, upgrade},
		{"restore", thisRelease, restoreFromS3},
		{"recover", thisRelease, recoverFromVolume},
		{"lost-volume", thisRelease, replaceVolume},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			scenario.run(c.install(t, scenario.first))
		})
	}
}

func upgrade(r *release) {
	r.useChart(thisRelease)
	r.shell("helm upgrade ursula infra/helm/ursula --reuse-values --set image=" + newImage + "\nkubectl rollout status statefulset/ursula")
	if images := r.shell("kubectl get pods --output jsonpath={..spec.containers..image}"); strings.Count(images, newImage) != hosts {
		r.t.Errorf("the pods run %s", images)
	}
	r.verify()
}

func evict(r *release) {
	host := r.shell("kubectl get pod ursula-1 --output jsonpath={.spec.nodeName}")
	// Uncordon the host even after a failure.
	r.t.Cleanup(func() { _, _ = tryShell(context.Background(), r.dir, "kubectl uncordon "+host) })
	r.shell("kubectl drain --delete-emptydir-data " + host)
	r.load.awaitProgress()
	r.requireRefusal(`echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "ursula-0"}}' |
kubectl create --raw /api/v1/namespaces/`+r.namespace+`/pods/ursula-0/eviction --filename -`, "disruption budget")
	r.shell("kubectl uncordon " + host)
	r.verify()
}

func replaceVolume(r *release) {
	r.loseVolumes("ursula-2")
	r.awaitLog("ursula-2", "ursula ctl cluster replace")
	r.follow("Replace a lost volume", 0)
	r.verify()
}

// restoreFromS3 loses all volumes, and installs the chart again as if nothing had happened. The
// first restore fails.
func restoreFromS3(r *release) {
	r.load.paused(func() { // S3 gets the last appends when the nodes stop
		r.shell("helm uninstall ursula\nkubectl delete pvc --all")
	})
	const install = "helm install ursula infra/helm/ursula --values values.yaml --set auth.secret=ursula-auth,image=" + newImage
	r.shell(install)
	for i := range hosts {
		r.awaitLog(fmt.Sprint("ursula-", i), "ursula ctl restore")
	}
	r.shell("helm uninstall ursula\n" + install + ",recovery.from=store,recovery.flags=--backup=missing")
	r.shell("kubectl wait --for condition=Failed job/ursula-recovery --timeout 3m")
	r.requireRefusal("helm upgrade ursula infra/helm/ursula --reuse-values --set recovery.from=,recovery.flags=", "has not succeeded")
	r.shell("kubectl delete job ursula-recovery")
	r.recover(0, "recovery.from=store", "recovery.from=store,recovery.flags=")
}

// recoverFromVolume loses two volumes. Only the third has the last appends.
func recoverFromVolume(r *release) {
	r.load.paused(func() {
		r.compareReplicas()
		r.loseVolumes("ursula-0", "ursula-2")
	})
	r.recover(1)
	r.shell("kubectl delete pvc data-ursula-{0,1,2}")
}
