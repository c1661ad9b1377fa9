// Package raftsim is the small simulation of replication: one Raft group on five nodes, without
// servers around it. A node is the shipped engine, journal, snapshot store and transport. Members,
// leaders and snapshots change all the time, so faults meet these procedures far more often than in
// whole servers, and at a fraction of the CPU time.
//
// The package has the nodes (node.go), their work (work.go), and the checks of what clients see
// (ledger.go). Package sim runs the nodes in place of servers (raft_test.go), so they share its
// network, disks, faults, watch, flags and reduction of failures:
//
//	make sim SIM_ON=mode/raft
//
// In some episodes a node stays down until the others have committed without it. After each
// episode, the voters must converge without a further write, accept one, and agree on the members
// and the content.
//
// No control plane helps the group, so a stall that a server would end by moving the leadership is
// a failure here. Not covered are splits, the stream index, and dropped replicas: a removed node
// keeps its log.
package raftsim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// minVoters is the initial and the least number of voters, so the group can always do without one
// node.
const minVoters = 3

// Options configure a Group. All are required.
type Options struct {
	Peers        map[string]string // addresses by node id
	SegmentBytes int64
	Random       *rand.Rand // owned by the Group
	// Choose returns the kinds of work that the nodes do besides appends.
	Choose   func(kinds []string) []string
	Recorder Recorder
}

// Recorder collects what happens in a simulation. Its methods are called concurrently.
type Recorder interface {
	Count(statistic string, n int)
	Fail(error)
}

// Group is the state of a simulation that outlives the processes of its nodes. Its methods may be
// called concurrently.
type Group struct {
	options      Options
	ids          []string // sorted
	trailingLogs uint64
	tasks        []task
	ledger       ledger
	working      atomic.Bool
	busy         atomic.Int32 // tasks under way

	mu    sync.Mutex       // also guards options.Random
	nodes map[string]*node // the last process of each that has opened its replica
}

// New returns a group whose nodes do not run yet.
func New(o Options) *Group {
	g := &Group{options: o, ids: slices.Sorted(maps.Keys(o.Peers)), nodes: make(map[string]*node)}
	g.trailingLogs, g.tasks = pick[uint64](g, 1, 4, 32, 1000), g.chooseTasks()
	return g
}

func (g *Group) intN(n int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.options.Random.IntN(n)
}

func pick[T any](g *Group, choices ...T) T { return choices[g.intN(len(choices))] }

// pause sleeps for a random time, up to longest.
func (g *Group) pause(ctx context.Context, longest time.Duration) error {
	return backoff.Sleep(ctx, time.Duration(1+g.intN(int(longest))))
}

// node returns a running node, or nil.
func (g *Group) node(id string) *node {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n := g.nodes[id]; n != nil && n.Alive() {
		return n
	}
	return nil
}

// Leader returns the node that leads in the newest term, or "" if none leads.
func (g *Group) Leader() (leader string) {
	var newest uint64
	for _, id := range g.ids {
		if n := g.node(id); n != nil && n.engine.Term() > newest {
			leader, newest = id, n.engine.Term()
		}
	}
	return leader
}

// String describes the replicas of the running nodes, each on a new line.
func (g *Group) String() (text string) {
	for _, id := range g.ids {
		if n := g.node(id); n != nil {
			text += fmt.Sprintf("\n%s: %+v", id, n.engine.View())
		}
	}
	return text
}

// Create creates the group's only stream within a time limit.
func (g *Group) Create(limit time.Duration) error {
	return g.onLeader(limit, func(n *node, ctx context.Context) error {
		r, err := n.engine.Propose(ctx, &stream.Command{Op: stream.OpCreate, Name: streamName, Expiry: stream.Forever(), Now: 1})
		return errors.Join(err, r.Err)
	})
}

// Append fails unless an append is acknowledged within a time limit.
func (g *Group) Append(limit time.Duration) error { return g.onLeader(limit, (*node).append) }

// Compare fails unless, within a time limit, all voters have the leader's voters and the content
// that the ledger demands.
func (g *Group) Compare(limit time.Duration) error {
	return g.onLeader(limit, func(leader *node, ctx context.Context) error {
		v := leader.engine.View()
		if !v.Settled {
			return errors.New("a change of the members does not end")
		}
		for _, id := range v.Voters {
			n := g.node(id)
			if n == nil || n.engine.WaitApplied(ctx, v.Applied) != nil || !slices.Equal(n.engine.Voters(), v.Voters) {
				return fmt.Errorf("%s does not catch up", id)
			}
			n.report(g.ledger.checkContent(n.content()))
		}
		return nil
	})
}

// AwaitSpace fails unless, within a time limit and without a write, no journal takes its disk for
// full.
func (g *Group) AwaitSpace(limit time.Duration) error {
	began := time.Now()
	for _, id := range g.ids {
		for n := g.node(id); n != nil && n.logs.Short(); n = g.node(id) {
			if time.Since(began) > limit {
				return fmt.Errorf("the journal of %s still takes its disk for full", id)
			}
			time.Sleep(pollEvery)
		}
	}
	return nil
}

// onLeader repeats a step on whichever node leads, until it succeeds or the time is up.
func (g *Group) onLeader(limit time.Duration, do step) error {
	err := group.ErrNoLeader
	for began := time.Now(); time.Since(began) < limit; time.Sleep(pollEvery) {
		if n := g.node(g.Leader()); n != nil {
			err = n.attempt(context.Background(), do)
		}
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("after %v: %w", limit, err)
}
