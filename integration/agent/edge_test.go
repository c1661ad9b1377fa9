package agent

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestEdgesGetTheirCertificateFromTheAgents asks for one while the cluster runs. No node restarts.
func TestEdgesGetTheirCertificateFromTheAgents(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b")
	s.start()
	before, secret := s.boots(t), t.TempDir()
	s.wanted["edges"] = "dir:" + secret
	s.write()

	bundle := filepath.Join(secret, "edges.pem")
	await(t, func(context.Context) error {
		_, err := os.Stat(bundle)
		return err
	})
	edge := harness.Start(t, harness.Config{Nodes: s.at["a"].nodes, Args: []string{
		"--cluster-cert", bundle, "--cluster-key", bundle, "--cluster-ca", bundle,
	}})
	if reply, err := wire.NewPatient(edge.URL()).Create(t.Context(), "by-an-edge", nil); err != nil || !reply.OK() {
		t.Errorf("the edge answers %+v (%v)", reply, err)
	}
	if after := s.boots(t); !maps.Equal(after, before) {
		t.Errorf("nodes restarted: %v, %v", before, after)
	}
}
