package agent

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// start boots a machine for each node and returns them when they are one cluster.
func (s *site) start() map[string]*machine {
	s.t.Helper()
	machines := map[string]*machine{}
	for name, at := range s.at {
		machines[name] = s.boot(name, at)
	}
	s.awaitWhole()
	return machines
}

func (s *site) awaitWhole() {
	s.t.Helper()
	for _, at := range s.at {
		await(s.t, func(ctx context.Context) error { return at.whole(ctx, len(s.at)) })
	}
}

// disks are the data directories of the members, by name.
func (a address) disks(t *testing.T) map[string]string {
	t.Helper()
	disks := map[string]string{}
	await(t, func(ctx context.Context) error {
		s, err := a.status(ctx)
		for _, m := range s.Members {
			disks[m.ID] = m.Disk
		}
		return err
	})
	return disks
}

// TestTwoMachinesAreReplacedAtOnce loses two of five machines with their disks. New ones
// take their places, one after the other, and clients notice nothing.
func TestTwoMachinesAreReplacedAtOnce(t *testing.T) {
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c", "d", "e")
	machines := s.start()
	before, load := s.at["a"].disks(t), s.drive()
	for _, name := range []string{"b", "d"} {
		machines[name].lose()
	}
	for _, name := range []string{"b", "d"} {
		s.boot(name, s.at[name])
	}
	for _, name := range []string{"b", "d"} {
		await(t, func(ctx context.Context) error {
			if now, err := s.at["a"].status(ctx); err != nil {
				return err
			} else if now.disk(name) == before[name] {
				return fmt.Errorf("node %s still has its old disk", name)
			}
			return nil
		})
	}
	s.awaitWhole()
	load.finish()
}

func (s status) disk(name string) string {
	for _, m := range s.Members {
		if m.ID == name {
			return m.Disk
		}
	}
	return ""
}

// TestTwoMachinesClaimOneAddress boots a machine with the name and the address of one that
// serves. It waits, raises an alarm and does no harm; the member stays.
func TestTwoMachinesClaimOneAddress(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	s.start()
	before, load := s.at["a"].disks(t), s.drive()
	other := s.at["b"]
	other.metrics = newSite(t, "x").at["x"].metrics // the agents run on one host here
	rival := s.boot("b", other)
	await(t, func(context.Context) error {
		return rival.said("level=ERROR", "alarm", "another data directory for node b")
	})
	if after := s.at["a"].disks(t); after["b"] != before["b"] {
		t.Errorf("node b has the disk %s, and had %s", after["b"], before["b"])
	}
	s.awaitWhole()
	load.finish()
}

// TestNoSecondClusterAfterTheLossOfAllDisks wants empty machines to wait: only a person can
// decide that a cluster is lost.
func TestNoSecondClusterAfterTheLossOfAllDisks(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	for _, m := range s.start() {
		m.lose()
	}
	var fresh []*machine
	for name, at := range s.at {
		fresh = append(fresh, s.boot(name, at))
	}
	await(t, func(context.Context) (err error) {
		for _, m := range fresh {
			err = errors.Join(err, m.said("level=ERROR", "alarm"))
		}
		return err
	})
	for name, at := range s.at {
		if s, err := at.status(t.Context()); err == nil {
			t.Errorf("node %s serves cluster %s", name, s.Cluster)
		}
	}
}
