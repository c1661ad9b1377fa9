package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// build is a program with other bytes that does the same.
func build(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(os.Getenv(harness.BinaryVar))
	if err != nil {
		t.Fatal(err)
	}
	return program(t, name, append(text, name...))
}

// broken is a program that passes all checks and cannot serve.
func broken(t *testing.T) string {
	return program(t, "broken", []byte("#!/bin/sh\n[ \"$1\" != serve ]\n"))
}

func program(t *testing.T, name string, text []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, text, 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// boots are the names of the processes.
func (s *site) boots(t *testing.T) map[string]string {
	t.Helper()
	boots := map[string]string{}
	for name, at := range s.at {
		await(t, func(ctx context.Context) error {
			status, err := at.status(ctx)
			boots[name] = status.Boot
			return err
		})
	}
	return boots
}

// TestAnUpgradeUnderLoad names another program. Every node gets it, one after the other, though
// the agents are killed meanwhile.
func TestAnUpgradeUnderLoad(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	machines := s.start()
	load, before := s.drive(), s.boots(t)
	s.install(build(t, "newer"))
	s.write()
	for name, m := range machines {
		await(t, func(context.Context) error { return m.said("rollout: ") })
		m.killAgent()
		m.startAgent()
		await(t, func(ctx context.Context) error {
			if now, err := m.status(ctx); err != nil {
				return err
			} else if now.Boot == before[name] {
				return fmt.Errorf("node %s still has its process", name)
			}
			return nil
		})
	}
	s.awaitWhole()
	load.finish()
	for name, m := range machines {
		if m.service.starts != 2 {
			t.Errorf("node %s was started %d times, not once for each program", name, m.service.starts)
		}
	}
}

// TestABrokenProgramStopsAtTheFirstNode wants the others to keep the program that they have,
// until a better one is there.
func TestABrokenProgramStopsAtTheFirstNode(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	machines := s.start()
	load, before := s.drive(), s.boots(t)
	s.install(broken(t))
	s.write()
	var stuck *machine
	await(t, func(context.Context) error {
		for _, m := range machines {
			if m.said("rollout waits to start", "is down") == nil {
				stuck = m
				return nil
			}
		}
		return errors.New("no node has the broken program yet")
	})
	for name, m := range machines {
		if now, err := m.status(t.Context()); m != stuck && (err != nil || now.Boot != before[name]) {
			t.Errorf("node %s has another process: %v", name, err)
		}
	}
	await(t, func(context.Context) error { return stuck.said("level=ERROR", "alarm") })
	s.install(build(t, "repaired"))
	s.write()
	s.awaitWhole()
	for name, m := range machines {
		await(t, func(ctx context.Context) error {
			if now, err := m.status(ctx); err != nil || now.Boot == before[name] {
				return fmt.Errorf("node %s does not have the repaired program: %w", name, err)
			}
			return nil
		})
	}
	s.awaitWhole()
	load.finish()
}
