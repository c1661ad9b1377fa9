package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"ursula/integration/lib/wire"
)

// convergeWithin bounds the time from the last write of a seed until all voters have applied it. It
// includes reconnecting.
const convergeWithin = 3 * time.Second

// appliedByVoters returns the applied indexes of each group's voters that have it open.
func (w *watch) appliedByVoters() map[uint32]map[string]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	groups := map[uint32]map[string]uint64{}
	for _, m := range w.machines {
		w.noteApplied(m)
		for _, r := range m.replicas {
			if !slices.Contains(w.group(m, r.ID).voters, m.server.ID) {
				continue
			}
			if groups[r.ID] == nil {
				groups[r.ID] = map[string]uint64{}
			}
			groups[r.ID][m.server.ID] = r.Raft.Applied()
		}
	}
	return groups
}

// awaitConvergence fails unless each voter applies, within a limit, what any has applied by now. It
// looks inside the servers, because a request could prompt the replication.
func (c *Cluster) awaitConvergence(limit time.Duration) error {
	began := time.Now()
	for id, voters := range c.watch.appliedByVoters() {
		target := slices.Max(slices.Collect(maps.Values(voters)))
		for slices.ContainsFunc(slices.Collect(maps.Values(voters)), func(applied uint64) bool { return applied < target }) {
			if time.Since(began) > limit {
				return fmt.Errorf("%v after the last write, the voters of group %d have applied %v, want %d", limit, id, voters, target)
			}
			time.Sleep(scenePause)
			voters = c.watch.appliedByVoters()[id]
		}
	}
	c.Logf("the replicas have converged in %v", time.Since(began))
	return nil
}

// checkConvergence checks that the replicas converge after the clients' last write. It then lets a
// node miss a backlog, and checks again.
func (l *load) checkConvergence() error {
	c, r := l.cluster, l.cluster.Plan.Rand("convergence")
	if err := c.awaitConvergence(convergeWithin); err != nil || len(c.Nodes()) < 3 {
		return err
	}
	if err := c.AwaitHealthy(); err != nil {
		return err
	}
	l.disturb("backlog", true)
	defer l.disturb("backlog", false)
	nodes, order := c.Nodes(), r.Perm(len(c.Nodes()))
	lagging, client := nodes[order[0]], wire.Patient{Client: nodes[order[1]].Wire()}
	if _, err := client.Create(context.Background(), "backlog", nil); err != nil {
		return err
	}
	heal := pick(r, hangSyncs, (*Cluster).Isolate)(c, lagging)
	writing, stop := context.WithTimeout(context.Background(), 10*time.Second)
	defer stop()
	for i := 0; i < 400 && writing.Err() == nil; i++ {
		// The append fails if the node has led the group.
		_, _ = client.Append(writing, "backlog", []byte("x"))
	}
	heal()
	return c.awaitConvergence(convergeWithin)
}

func hangSyncs(c *Cluster, n *Server) (heal func()) {
	c.Logf("the syncs of %s hang", n)
	remove := n.addDiskFault(diskFault{of: syncs, hang: true})
	return func() { remove() }
}

// lagCauses are the ways in which a follower falls behind.
func lagCauses() map[string]func(*Cluster, *Server) (heal func()) {
	return map[string]func(*Cluster, *Server) func(){
		"Partition": (*Cluster).Isolate,
		"HungDisk":  hangSyncs,
		"Crash":     func(_ *Cluster, n *Server) func() { n.PowerOff(); return n.Start },
		"FullDisk": func(_ *Cluster, n *Server) func() {
			n.last().disk.SetFree(0)
			return func() { n.last().disk.SetFree(-1) }
		},
	}
}

// backlogScene plays a scenario on three nodes with one group, whose log is compacted after a few
// segments.
func backlogScene(t *testing.T, segmentBytes int64, scenario func(s *scene, leader *Server, followers []*Server)) {
	p := scenePlan(3)
	p.Config.Groups, p.Config.Hot.Bytes, p.Config.SegmentBytes = 1, 64<<20, segmentBytes
	play(t, p, func(s *scene) {
		s.write(1)
		leader := s.leader()
		_, err := s.client(leader).Create(context.Background(), "backlog", nil)
		s.must(err)
		scenario(s, leader, s.others(leader))
		s.requireWritten()
	})
}

func (s *scene) appendBacklog(leader *Server, count, size int) {
	for range count {
		reply, err := wire.Patient{Client: s.client(leader)}.Append(context.Background(), "backlog", make([]byte, size))
		if err != nil || !reply.OK() {
			s.must(fmt.Errorf("append: %v (%v)", reply, err))
		}
	}
}

// The fault outlasts the writes by so long that Raft's own backoff would have reached 10 s.
func TestAFollowerCatchesUpWithoutNewWrites(t *testing.T) {
	for cause, begin := range lagCauses() {
		for kind, backlog := range map[string]struct {
			count, size  int
			segmentBytes int64
		}{"Small": {1000, 1, 1 << 20}, "Large": {20, 600_000, 4 << 20}, "Compacted": {300, 10_000, 64 << 10}} {
			if cause == "FullDisk" && kind == "Small" {
				continue // it fits into the open segment
			}
			limit := 2 * time.Second
			if cause == "FullDisk" && kind == "Compacted" {
				limit += 10 * time.Second // the pause between snapshots that a follower refuses
			}
			t.Run(cause+kind, func(t *testing.T) {
				backlogScene(t, backlog.segmentBytes, func(s *scene, leader *Server, followers []*Server) {
					heal := begin(s.Cluster, followers[0])
					if kind != "Compacted" { // there, Raft is to try snapshots instead
						// Sleep until Raft waits for an unreachable follower, with a request that
						// lacks the backlog.
						time.Sleep(7 * time.Second)
					}
					s.appendBacklog(leader, backlog.count, backlog.size)
					time.Sleep(40 * time.Second)
					heal()
					for len(s.watch.appliedByVoters()[0]) < 3 {
						time.Sleep(time.Millisecond)
					}
					s.must(s.awaitConvergence(limit))
				})
			})
		}
	}
}

// Nothing fails, but the follower needs 20 ms longer for each entry, and a request holds only one.
func TestASlowFollowerCatchesUpAtTheSpeedOfItsDisk(t *testing.T) {
	const entries, slower = 40, 20 * time.Millisecond
	backlogScene(t, 16<<20, func(s *scene, leader *Server, followers []*Server) {
		followers[0].addDiskFault(diskFault{of: syncs, delay: slower})
		s.appendBacklog(leader, entries, 600_000)
		s.must(s.awaitConvergence(entries * slower * 3 / 2))
	})
}

// The follower is 60 ms away, so many requests must be in flight at once.
func TestADistantFollowerCatchesUpAsFastAsTheBacklogWasWritten(t *testing.T) {
	backlogScene(t, 64<<20, func(s *scene, leader *Server, followers []*Server) {
		s.network.add(rule{lag: 30 * time.Millisecond, match: s.linksOf(followers[0])})
		heal, began := s.Isolate(followers[0]), time.Now()
		s.appendBacklog(leader, 90, 530_000)
		heal()
		s.must(s.awaitConvergence(time.Since(began) + time.Second))
	})
}

// The only other follower is down, so the append needs the one that restarts. No further entry can
// prompt Raft to resend it.
func TestALostRequestIsResentWithoutANewEntry(t *testing.T) {
	backlogScene(t, 1<<20, func(s *scene, leader *Server, followers []*Server) {
		followers[1].Kill()
		heal := hangSyncs(s.Cluster, followers[0])
		time.AfterFunc(10*time.Millisecond, func() {
			followers[0].PowerOff()
			heal()
			followers[0].Start()
		})
		began := time.Now()
		s.appendBacklog(leader, 1, 1)
		// The commit timeout is at least 600 ms.
		if took := time.Since(began); took > 400*time.Millisecond {
			s.must(fmt.Errorf("the append has taken %v", took))
		}
	})
}
