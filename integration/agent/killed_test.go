package agent

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestAgentsMayBeKilledInAnyStep kills agents all the time while a cluster begins, and again while
// one of its machines is replaced.
func TestAgentsMayBeKilledInAnyStep(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	s := newSite(t, "a", "b", "c")
	machines := map[string]*machine{}
	for name, at := range s.at {
		machines[name] = s.boot(name, at)
	}
	s.killUntilWhole(machines)
	load, before := s.drive(), s.at["a"].disks(t)
	machines["b"].lose()
	machines["b"] = s.boot("b", s.at["b"])
	s.killUntilWhole(machines)
	if after := s.at["a"].disks(t); after["b"] == before["b"] {
		t.Errorf("node b still has the disk %s", after["b"])
	}
	load.finish()
}

// mostKills is how often the agents are killed before they are left to finish: one that is killed
// after each decision goes on only as fast as the decisions come.
const mostKills = 100

// killUntilWhole kills one agent after the other, each when the last one has decided its next step.
func (s *site) killUntilWhole(machines map[string]*machine) {
	s.t.Helper()
	random := testtier.Random(s.t)
	for kills := 0; kills < mostKills && s.whole(s.t.Context()) != nil; kills++ {
		m := machines[string(rune('a'+random.IntN(len(machines))))]
		m.killAgent()
		decisions := m.decisions()
		m.startAgent()
		await(s.t, func(context.Context) error {
			if m.decisions() == decisions {
				return errors.New("the agent has not decided anything yet")
			}
			return nil
		})
	}
	await(s.t, s.whole)
}

// whole tells what the site lacks, as its nodes see it.
func (s *site) whole(ctx context.Context) error {
	var err error
	for _, at := range s.at {
		err = errors.Join(err, at.whole(ctx, len(s.at)))
	}
	return err
}

// decisions counts what the agent has logged of them.
func (m *machine) decisions() int {
	text, err := os.ReadFile(m.log.Name())
	if err != nil {
		m.t.Fatal(err)
	}
	return strings.Count(string(text), "msg=\"agent: ")
}
