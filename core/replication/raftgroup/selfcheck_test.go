package raftgroup_test

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

func TestBrokenRulesAreReported(t *testing.T) {
	// Each function gets a cluster of a, b and c in which b leads.
	for rule, violate := range map[invariants.Rule]func(*cluster) error{
		invariants.TwoLeaders: func(c *cluster) error {
			request := &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("d"), Addr: []byte("d")}, Term: c.node("b").Term(),
			}
			return c.net.Transport("d", 0).AppendEntries("a", "a", request, new(raft.AppendEntriesResponse))
		},
		invariants.VotersUnstored: func(c *cluster) error {
			c.stop("a")
			c.net.Isolate("a")
			// The node reads the first entry, and applies it only once it hears of a leader.
			c.restart("a")
			var first raft.Log
			logs := c.nodes["a"].options.Logs
			if err := logs.GetLog(1, &first); err != nil {
				return err
			}
			first.Data = raft.EncodeConfiguration(raft.Configuration{Servers: raft.DecodeConfiguration(first.Data).Servers[:2]})
			err := logs.StoreLog(&first)
			c.net.Heal()
			c.settle()
			c.take("a")
			return err
		},
	} {
		t.Run(rule.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "a", "b", "c")
				defer c.close()
				violations := invariants.NewViolations(slog.New(slog.DiscardHandler))
				c.stop("a")
				c.nodes["a"].options.Violations = violations
				c.restart("a")
				c.create()
				c.take("a")
				c.take("b")
				c.settle()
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
