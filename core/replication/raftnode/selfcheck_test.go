package raftnode_test

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/replication/raftgroup/enginetest"
)

func TestBrokenRulesAreReported(t *testing.T) {
	// Each function gets a cluster of a, b and c in which b leads.
	for rule, violate := range map[invariants.Rule]func(*enginetest.Cluster) error{
		invariants.TwoLeaders: func(c *enginetest.Cluster) error {
			request := &raft.AppendEntriesRequest{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("d"), Addr: []byte("d"), Term: c.Node("b").Term(),
			}
			return c.Net.Transport("d", 0).AppendEntries("a", "a", request, new(raft.AppendEntriesResponse))
		},
		invariants.VotersUnstored: func(c *enginetest.Cluster) error {
			c.Stop("a")
			c.Net.Isolate("a")
			// The node reads the first entry, and applies it only once it hears of a leader.
			c.Restart("a")
			var first raft.Log
			logs := c.Nodes["a"].Options.Logs
			if err := logs.GetLog(1, &first); err != nil {
				return err
			}
			first.Data = raft.EncodeConfiguration(raft.Configuration{Servers: raft.DecodeConfiguration(first.Data).Servers[:2]})
			err := logs.StoreLog(&first)
			c.Net.Heal()
			c.Settle()
			c.Take("a")
			return err
		},
	} {
		t.Run(rule.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := enginetest.NewCluster(t, "a", "b", "c")
				defer c.Close()
				violations := invariants.NewViolations(slog.New(slog.DiscardHandler))
				c.Stop("a")
				c.Nodes["a"].Options.Violations = violations
				c.Restart("a")
				c.Create()
				c.Take("a")
				c.Take("b")
				c.Settle()
				var want invariants.Counts
				if got := violations.Counts(); got != want {
					t.Fatalf("a healthy group has the violations %v", got)
				}
				if err := violate(c); err != nil {
					t.Fatal(err)
				}
				want[rule] = 1
				if got := violations.Counts(); got != want {
					t.Errorf("the violations are %v, want %v", got, want)
				}
			})
		})
	}
}
