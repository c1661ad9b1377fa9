package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAMachineWithoutCertificateStaysOut has the members expect node c. A server that has its name
// and address, and no certificate, does not become a member.
func TestAMachineWithoutCertificateStaysOut(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	if err := os.Mkdir(filepath.Join(s.dir, "nodes"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "nodes", "c.json"), []byte(`{"disk": "stranger"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	member := s.boot("a", s.at["a"])
	s.boot("b", s.at["b"])
	expected := func(ctx context.Context) error {
		now, err := s.at["a"].status(ctx)
		for _, m := range now.Members {
			if m.ID == "c" && m.State == "joining" && m.Disk == "" {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("node c is not expected: %+v", now.Members))
	}
	await(t, expected)
	var peers []string
	for name, at := range s.at {
		peers = append(peers, name+"="+at.nodes)
	}
	harness.Launch(t, harness.Config{Args: []string{
		"--node-id", "c", "--cluster-listen", s.at["c"].nodes, "--peers", strings.Join(peers, ","),
	}})
	await(t, func(context.Context) error {
		log, err := os.ReadFile(member.service.output.Name())
		if err == nil && !strings.Contains(string(log), "has TLS disabled") {
			err = errors.New("node a has refused nobody")
		}
		return err
	})
	if err := expected(t.Context()); err != nil {
		t.Error(err)
	}
}
