package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/control/admin"
	"ursula/integration/lib/wire"
)

// The tests of this file are about the answers that allow an operator to stop a node.

// stopDelay is the longest that an append may take during an orderly stop after such an answer.
const stopDelay = time.Second

// burst is a series of appends that leaves a follower with a slow disk or link behind by seconds.
type burst struct {
	appends, size int
	sync          time.Duration // added to the follower's syncs
	rate          int           // bytes per second on the follower's connections
}

// stopPlan has one group, whose log is not compacted during a burst.
func stopPlan() Plan {
	p := scenePlan(3)
	p.Config.Groups, p.Config.Hot.Bytes, p.Config.SegmentBytes = 1, 256<<20, 16<<20
	return p
}

func TestAnAllowedStopDelaysNoAppend(t *testing.T) {
	for name, b := range map[string]burst{
		"LargeEntriesSlowDisk": {appends: 50, size: 600_000, sync: 100 * time.Millisecond},
		"LargeEntriesSlowLink": {appends: 20, size: 200_000, rate: 600_000},
		"SmallEntriesSlowDisk": {appends: 1500, size: 10, sync: 150 * time.Millisecond},
		"SmallEntriesSlowLink": {appends: 400, size: 1000, rate: 60_000},
	} {
		t.Run(name+"/Leader", func(t *testing.T) {
			play(t, stopPlan(), func(s *scene) {
				leader, other, _ := s.leaveBehind(b)
				s.await(func() error { return s.saysHealthy(other) })
				s.stopPromptly(leader, other)
			})
		})
		t.Run(name+"/Follower", func(t *testing.T) {
			play(t, stopPlan(), func(s *scene) {
				leader, other, _ := s.leaveBehind(b)
				s.await(func() error { return s.probe("/readyz?rollout", 200, "ready", s.Nodes()[2]) })
				s.stopPromptly(other, leader)
			})
		})
	}
}

// TestAStopWaitsForAShortBacklog asks nobody before the stop, like an eviction.
func TestAStopWaitsForAShortBacklog(t *testing.T) {
	play(t, stopPlan(), func(s *scene) {
		leader, other, _ := s.leaveBehind(burst{appends: 10, size: 100_000, rate: 400_000})
		s.stopPromptly(other, leader)
	})
}

func TestNobodyMayRestartDuringADrainDelay(t *testing.T) {
	p := stopPlan()
	p.Config.DrainDelay = 5 * time.Second
	play(t, p, func(s *scene) {
		leader, other, _ := s.leaveBehind(burst{})
		var stop sync.WaitGroup
		defer stop.Wait()
		stop.Go(func() { leader.Stop() })
		time.Sleep(time.Millisecond)
		for range 2 { // before the next round of reports, and after it
			for _, n := range s.Nodes() {
				status, err := s.Admin(n).Status(context.Background())
				s.must(err)
				for _, goal := range []admin.Goal{admin.Healthy, admin.MayRestart(other.ID)} {
					if ok, why := goal(status); ok {
						s.must(fmt.Errorf("%s says: %s", n, why))
					}
				}
				if m, _ := status.Member(leader.ID); !m.Reachable || m.Health.Unfit != "it is stopping" {
					s.must(fmt.Errorf("%s reports %+v", n, m))
				}
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestAFollowerThatIsBehindGetsNoLeadership(t *testing.T) {
	play(t, stopPlan(), func(s *scene) {
		leader, _, slow := s.leaveBehind(burst{appends: 10, size: 100_000, rate: 200_000})
		err := s.Admin(leader).Transfer(context.Background(), 0, slow.ID)
		if err == nil || !strings.Contains(err.Error(), "has not caught up") {
			s.must(fmt.Errorf("the transfer ends with %v", err))
		}
	})
}

// TestSteadyLoadKeepsAClusterHealthy has writers that never pause, and a distant follower that
// keeps up with them.
func TestSteadyLoadKeepsAClusterHealthy(t *testing.T) {
	for name, c := range map[string]struct {
		size int
		sync time.Duration
	}{"Small": {10, time.Millisecond}, "Large": {300_000, 30 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			p := stopPlan()
			p.SyncLatency = c.sync
			play(t, p, func(s *scene) {
				leader, other, distant := s.leaveBehind(burst{})
				s.network.add(rule{lag: 15 * time.Millisecond, match: s.linksOf(distant)})
				finish := s.keepAppending(leader, c.size, 0)
				defer finish()
				for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(scenePause) {
					for _, n := range s.Nodes() {
						s.must(s.saysHealthy(n))
						s.must(s.probe("/readyz?rollout", 200, "ready", n))
					}
				}
				other.Stop()
				s.must(finish())
			})
		})
	}
}

// leaveBehind slows a follower of a healthy cluster down for good, and appends a burst.
func (s *scene) leaveBehind(b burst) (leader, other, slow *Server) {
	s.write(1)
	for _, n := range s.Nodes() {
		s.must(s.Await(admin.Healthy, n))
	}
	leader = s.leader()
	other, slow = s.others(leader)[0], s.others(leader)[1]
	if b.sync > 0 {
		slow.addDiskFault(diskFault{of: syncs, delay: b.sync})
	}
	s.network.add(rule{rate: b.rate, match: s.linksOf(slow)})
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, b.size)
	for range b.appends {
		_, _ = random.Read(data) // links compress
		_, err := wire.Patient{Client: s.client(leader)}.Append(context.Background(), s.writers[0].stream, data)
		s.must(err)
	}
	return leader, other, slow
}

func (s *scene) saysHealthy(n *Server) error {
	status, err := s.Admin(n).Status(context.Background())
	if ok, why := admin.Healthy(status); !ok {
		return errors.Join(err, fmt.Errorf("%s says: %s", n, why))
	}
	return nil
}

// stopPromptly stops a node in order, and wants the appends through another one to succeed within
// stopDelay.
func (s *scene) stopPromptly(n, through *Server) {
	finish := s.keepAppending(through, 10, 100*time.Millisecond)
	n.Stop()
	time.Sleep(2 * stopDelay)
	s.must(finish())
}

// keepAppending runs two writers until finish is called, which fails if an append has failed or
// exceeded stopDelay.
func (s *scene) keepAppending(through *Server, size int, pause time.Duration) (finish func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var all errgroup.Group
	for _, w := range s.writers[:2] {
		all.Go(func() error {
			for data := make([]byte, size); ctx.Err() == nil; time.Sleep(pause) {
				began := time.Now()
				reply, err := s.client(through).Append(context.Background(), w.stream, data)
				if took := time.Since(began); err != nil || !reply.OK() || took > stopDelay {
					return fmt.Errorf("an append takes %v: %v (%v)", took, reply, err)
				}
			}
			return nil
		})
	}
	return func() error {
		cancel()
		return all.Wait()
	}
}

// playWithSlowDisks adds a delay to the syncs of the last nodes of three, while four groups get 40
// appends a second.
func playWithSlowDisks(t *testing.T, nodes int, scenario func(*scene, diskFault)) {
	for _, delay := range []time.Duration{150 * time.Millisecond, 300 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			play(t, scenePlan(3), func(s *scene) {
				s.write(1)
				s.must(s.AwaitHealthy())
				fault := diskFault{of: syncs, delay: delay}
				for _, n := range s.Nodes()[3-nodes:] {
					n.addDiskFault(fault)
				}
				var appends sync.WaitGroup
				defer appends.Wait()
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				client := s.client(s.Nodes()[0])
				appends.Go(func() {
					for i := 0; sleep(ctx, 25*time.Millisecond); i++ {
						appends.Go(func() { _, _ = client.Append(ctx, s.writers[i%len(s.writers)].stream, []byte("load")) })
					}
				})
				time.Sleep(20 * time.Second) // until leaderships have moved
				scenario(s, fault)
			})
		})
	}
}

func TestASlowNodeCanBeRestartedAndReplaced(t *testing.T) {
	playWithSlowDisks(t, 1, func(s *scene, _ diskFault) {
		slow := s.Nodes()[2]
		s.must(s.Await(admin.MayRestart(slow.ID)))
		slow.Stop()
		slow.Start()
		s.await(func() error { return s.probe("/readyz", 200, "ready", slow) })
		s.must(s.Await(admin.Restarted(slow.ID), slow))
		s.must(s.Await(admin.MayRestart(s.Nodes()[0].ID))) // because it keeps up
		s.await(func() error { return s.probe("/readyz?rollout", 200, "ready", slow) })
		successor := s.AddNode()
		successor.SetPeers(s.Nodes()[0], successor)
		successor.Start()
		s.must(s.ReplaceNode(slow, successor))
	})
}

func TestASlowNodeCanBeRemoved(t *testing.T) {
	playWithSlowDisks(t, 1, func(s *scene, _ diskFault) { s.must(s.RemoveMember(s.Nodes()[2])) })
}

func TestAClusterOfSlowDisksIsHealthyAndGrows(t *testing.T) {
	playWithSlowDisks(t, 3, func(s *scene, fault diskFault) {
		s.must(s.AwaitHealthy())
		added := s.AddNode()
		added.addDiskFault(fault)
		s.must(s.AddMember(added))
		s.must(s.AwaitHealthy())
	})
}
