package sim

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/cmd/ursula/server"
	"ursula/core/node/replica"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftlog"
	"ursula/integration/sim/raftsim"
)

// raftMode runs the nodes of package raftsim in place of servers. No seed draws it.
const raftMode = "mode/raft"

func (p Plan) runsRaftAlone() bool { return slices.Contains(p.Mix.On, raftMode) }

// raftPlan returns the plan of the Raft mode that has the seed, the length, the density and the mix
// of another.
func raftPlan(of Plan) Plan {
	p := NewPlan(of.Seed, of.Length)
	p.Dense = of.Dense
	r := p.Rand(raftMode)
	p.Mix, p.Nodes, p.Edges, p.Shards, p.Skew, p.Steady = of.Mix, 5, 0, 1, 0, true
	p.Config.Groups, p.Config.Cold.Store.URL, p.Config.Cluster.ReplaceAfter = 1, "", time.Hour
	p.NetworkLatency, p.SyncLatency = between(r, 200*time.Microsecond, 25*time.Millisecond), between(r, 200*time.Microsecond, 15*time.Millisecond)
	return p
}

// raftRun is a simulation in the Raft mode.
type raftRun struct {
	*episodes
	group *raftsim.Group
}

func simulateRaft(c *Cluster) error {
	r, err := startRaft(c)
	for began := time.Now(); err == nil && !c.Failed() && time.Since(began) < c.Plan.Length; {
		err = r.runEpisode()
	}
	if err != nil {
		return fmt.Errorf("%w%v", err, r.group)
	}
	return nil
}

func startRaft(c *Cluster) (*raftRun, error) {
	peers := make(map[string]string)
	for _, s := range c.Nodes() {
		peers[s.ID] = s.address(clusterPort)
	}
	r := &raftRun{newEpisodes(c, nobody{}), raftsim.New(raftsim.Options{
		Peers: peers, SegmentBytes: c.Plan.Config.SegmentBytes, Random: c.Plan.Rand("tasks"), Recorder: c,
		Choose: func(kinds []string) []string { return c.choose("task", len(kinds)*3/4, kinds) },
	})}
	c.program = r.runNode
	shared := new(history) // no disk names its cluster
	for id := range peers {
		c.watch.histories[id] = shared
	}
	c.injecting.Store(true)
	if err := c.Start(context.Background()); err != nil {
		return r, err
	}
	return r, r.group.Create(agreeWithin)
}

// runNode is the program of the machines.
func (r *raftRun) runNode(ctx context.Context, env server.Environment, settings config.Config, log *slog.Logger, out io.Writer) error {
	p := env.Seam.(*process)
	return r.group.Run(ctx, raftsim.Process{
		ID: p.server.ID, FS: p.disk, Dir: settings.Data, Listen: env.Listen, Dial: env.Dial, Seam: p, Logger: log,
		Alive: func() bool { return !p.dead.Load() },
		Opened: func(e *raftgroup.Engine, l *raftlog.Log) {
			groups := []*replica.Group{{Engine: e, Raft: e, Log: l}}
			r.watch.opened(p, func() []*replica.Group { return groups })
			fmt.Fprintln(out, "ready")
		},
	})
}

func (r *raftRun) runEpisode() error {
	var loss sync.WaitGroup
	lost := r.newIncident(fault{}, between(r.random, 200*time.Millisecond, 8*time.Second))
	if r.random.IntN(2) == 0 && r.uses(faultPrefix+"lost node", 1) {
		loss.Go(func() { r.lose(lost) })
	}
	stop := r.group.Work()
	r.runOne()
	loss.Wait()
	stop()
	r.Logf("the work has stopped")
	if len(lost.victims) > 0 {
		if err := r.group.Append(agreeWithin); err != nil {
			return fmt.Errorf("no append succeeds without %s: %w", lost.victims[0], err)
		}
		lost.release()
	}
	if err := r.Start(context.Background()); err != nil {
		return err
	}
	return r.checkRecovery()
}

// lose cuts the power of a node after the incident's length. It prefers the leader, which may be in
// the middle of a change.
func (r *raftRun) lose(in *incident) {
	time.Sleep(in.length)
	nodes, leader := r.Nodes(), r.group.Leader()
	if i := slices.IndexFunc(nodes, func(s *Server) bool { return s.ID == leader }); i >= 0 {
		in.target = pick(in.random, nil, nodes[i])
	}
	for _, s := range in.reserve(1, nodes) {
		s.powerOff(" until the others have committed without it")
	}
}

// checkRecovery checks a group whose faults have just ended.
func (r *raftRun) checkRecovery() error {
	r.watch.healthy.Store(new(func(*Server) bool { return true }))
	defer r.watch.healthy.Store(nil)
	if err := r.group.AwaitSpace(agreeWithin); err != nil {
		return err
	}
	if err := r.awaitConvergence(agreeWithin); err != nil {
		return err
	}
	if err := r.group.Append(agreeWithin); err != nil {
		return fmt.Errorf("no append succeeds after the faults: %w", err)
	}
	return r.group.Compare(agreeWithin)
}

// The faults are fixed, so that the verdict does not depend on the schedule.
func TestRaftAloneIsWatched(t *testing.T) {
	result := Run(t, raftPlan(Plan{Seed: 1, Mix: Mix{On: []string{"task/"}}}), func(c *Cluster) error {
		r, err := startRaft(c)
		if err != nil {
			return err
		}
		stop := r.group.Work()
		for _, s := range c.Nodes() {
			time.Sleep(5 * time.Second)
			s.PowerOff()
			s.Start()
		}
		stop()
		return r.checkRecovery()
	})
	for _, name := range []string{watchedEntries, watchedVotes, watchedFrames, watchedCommits, watchedMembers, "task/append", "task/read", "task/snapshot"} {
		if result.Counts[name] == 0 {
			t.Errorf("never happened: %s", name)
		}
	}
}
