package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/control/admin"
	"ursula/control/placement"
	"ursula/core/node/datadir"
	"ursula/integration/lib/wire"
)

// The tests of this file are scenarios with a node that hangs or is slow. Their limits are in
// simulated time.

const (
	// resumeLimit bounds the time until appends and reads succeed through the other nodes.
	resumeLimit  = 5 * time.Second
	unreadyLimit = 10 * time.Second // time until a node that cannot serve fails /readyz
	handOffLimit = 30 * time.Second // time until a slow node leads nothing
)

// TestAHungLeaderIsReplaced stops the disk of the node that leads most groups, and later lets it go
// on.
func TestAHungLeaderIsReplaced(t *testing.T) {
	for name, f := range map[string]diskFault{
		"JournalSyncs": {of: syncs, files: datadir.JournalPath("/")},
		"Writes":       {of: writes},
		"IndexReads":   {of: reads, files: datadir.IndexPath("/")},
		"FreeSpace":    {of: queries},
		"Everything":   {of: anyAccess},
	} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(3)
			p.Edges, p.Config.Limits.CacheStreams, p.Config.Cold.Interval = 1, 4, time.Second
			play(t, p, func(s *scene) {
				s.write(5)
				sick := s.leader()
				if f.of == reads {
					s.fillIndex(sick)
				}
				cure := s.hang(sick, f)
				began := time.Now()
				s.must(s.serveBy(began.Add(resumeLimit), s.without(sick)...))
				s.by(began.Add(unreadyLimit), func() error { return s.probe("/readyz", 503, "not ready", sick) })
				for range 6 {
					s.must(s.probe("/metrics", 200, "", sick))
					s.must(s.probe("/readyz", 503, "not ready", sick))
					s.must(s.probe("/readyz", 200, "ready", s.without(sick)...))
					// A fault that blocks no append starts the elections only when it is detected.
					s.must(s.serveBy(time.Now().Add(max(time.Second, resumeLimit-time.Since(began))), s.without(sick)...))
					time.Sleep(5 * time.Second)
				}

				cure()
				s.await(func() error { return s.probe("/readyz", 200, "ready", sick) })
				s.await(func() error { return s.leads(sick, true) })
				s.others(sick)[0].Kill()
				s.write(5)
				s.requireWritten()
			})
		})
	}
}

// TestAnEdgeReadsPastAHungMember hangs the member that an edge without an object store asks first
// for cold objects.
func TestAnEdgeReadsPastAHungMember(t *testing.T) {
	p := scenePlan(3)
	p.Edges = 1
	play(t, p, func(s *scene) {
		s.write(100) // twice the hot bytes
		s.hang(s.Nodes()[0], diskFault{of: anyAccess})
		time.Sleep(unreadyLimit)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		for _, w := range s.writers {
			if reply, err := s.client(s.Edges()[0]).ReadAll(ctx, w.stream); err != nil || !bytes.Equal(reply.Body, w.written) {
				s.must(fmt.Errorf("the edge has %d bytes of %s, want %d (%v)", len(reply.Body), w.stream, len(w.written), err))
			}
		}
	})
}

// TestLeadershipDoesNotFollowAFlappingNode lets a disk hang for 10 s of every 20.
func TestLeadershipDoesNotFollowAFlappingNode(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		s.write(1)
		sick := s.leader()
		for round := range 6 {
			cure := s.hang(sick, diskFault{of: syncs})
			next, limit := time.Now().Add(20*time.Second), time.Second
			if round == 0 {
				limit = resumeLimit
			}
			s.must(s.serveBy(time.Now().Add(limit), s.others(sick)...))
			time.Sleep(time.Until(next) - 10*time.Second)
			for cure(); time.Now().Before(next); time.Sleep(time.Second) {
				s.must(s.leads(sick, false))
			}
		}
		s.requireWritten()
	})
}

// TestLeadershipDoesNotFollowACrashLoop kills a node after every 10 s that it has run.
func TestLeadershipDoesNotFollowACrashLoop(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		s.write(1)
		sick := s.leader()
		for round, down := range []time.Duration{time.Second, time.Second, 0, 5 * time.Second, 0} {
			sick.Kill()
			time.Sleep(down)
			sick.Start()
			for range 10 {
				if time.Sleep(time.Second); round > 0 {
					s.must(s.leads(sick, false))
				}
			}
		}
		s.by(time.Now().Add(time.Minute), func() error { return s.leads(sick, true) })
		s.requireWritten()
	})
}

// TestLeadersLeaveABrokenLink cuts the link between two nodes. All three must serve every stream
// again.
func TestLeadersLeaveABrokenLink(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		s.write(1)
		one := s.leader()
		other, third := s.others(one)[0], s.others(one)[1]
		heal := s.network.add(rule{hold: true, match: func(from, to netip.Addr) bool { return s.linksOf(one)(from, to) && s.linksOf(other)(from, to) }})
		s.must(s.serveBy(time.Now().Add(handOffLimit), one, other, third))
		time.Sleep(5 * time.Second)
		for range 12 {
			s.must(s.serveBy(time.Now().Add(time.Second), one, other, third))
			s.must(s.probe("/readyz", 200, "ready", s.Nodes()...))
			time.Sleep(5 * time.Second)
		}
		heal()
		s.await(func() error { return s.leads(one, true) })
		s.requireWritten()
	})
}

// TestADrainBesideABrokenLinkCanBeUndone drains the only node that both others reach. That node
// must keep serving every stream, and take the undrain, after which all three serve again.
func TestADrainBesideABrokenLinkCanBeUndone(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		s.write(1)
		one, other, third := s.Nodes()[0], s.Nodes()[1], s.Nodes()[2]
		heal := s.network.add(rule{hold: true, match: func(from, to netip.Addr) bool { return s.linksOf(one)(from, to) && s.linksOf(other)(from, to) }})
		s.must(s.serveBy(time.Now().Add(handOffLimit), one, other, third))

		list, err := s.Admin(third).Drain(context.Background(), third.ID)
		s.must(err)
		s.must(s.Await(admin.Drained(third.ID, list), third))
		time.Sleep(time.Minute)
		s.must(s.serveBy(time.Now().Add(resumeLimit), third))

		_, err = s.Admin(third).Undrain(context.Background(), third.ID)
		s.must(err)
		s.must(s.serveBy(time.Now().Add(handOffLimit), one, other, third))
		heal()
		s.requireWritten()
	})
}

// TestAHungNodeIsDrainedAndReplaced changes the members while a disk hangs for good.
func TestAHungNodeIsDrainedAndReplaced(t *testing.T) {
	for name, store := range map[string]string{"Disks": "", "SharedStore": StoreURL} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(3)
			p.Config.Cold.Store.URL = store
			play(t, p, func(s *scene) {
				s.write(60)
				sick := s.leader()
				others := s.others(sick)
				s.hang(sick, diskFault{of: anyAccess})
				list, err := s.change("drain", sick, func(ctx context.Context, a *admin.Client) (uint64, error) { return a.Drain(ctx, sick.ID) })
				s.must(err)
				s.must(s.Await(admin.Drained(sick.ID, list), others...))
				s.must(s.serveBy(time.Now().Add(resumeLimit), others...))

				successor := s.AddNode()
				successor.Start()
				list, err = s.change("replace", sick, func(ctx context.Context, a *admin.Client) (uint64, error) {
					return a.Replace(ctx, sick.ID, successor.Peer())
				})
				s.must(err)
				s.must(s.Await(admin.Replaced(sick.ID, successor.ID, list), others...))
				s.must(successor.AwaitReady(context.Background()))
				sick.Stop() // it must exit without its disk
				s.Remove(sick)
				s.must(s.AwaitHealthy())
				others[0].Kill()
				s.write(5)
				s.requireWritten()
			})
		})
	}
}

// TestAStandaloneNodeOutwaitsItsDisk wants an answer to each write while the disk hangs, and no
// write stored twice afterwards.
func TestAStandaloneNodeOutwaitsItsDisk(t *testing.T) {
	play(t, scenePlan(1), func(s *scene) {
		s.write(5)
		alone, w := s.Nodes()[0], s.writers[0]
		cure := s.hang(alone, diskFault{of: anyAccess})
		began := time.Now()
		var first errgroup.Group
		refused := func(w *sceneWriter, unknown bool) error {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			reply, err := w.appendNext(ctx, s.client(alone))
			if err != nil || reply.Status != http.StatusServiceUnavailable || unknown && !bytes.Contains(reply.Body, []byte("unknown")) {
				return fmt.Errorf("an append to %s gets %v (%v), want 503; with an unknown outcome: %v", w.stream, reply, err, unknown)
			}
			return nil
		}
		first.Go(func() error { return refused(w, true) })
		s.by(began.Add(unreadyLimit), func() error { return s.probe("/readyz", 503, "not ready", alone) })
		s.must(first.Wait())
		for _, w := range s.writers {
			s.must(refused(w, false))
		}
		s.must(s.probe("/healthz", 200, "ok", alone))

		cure()
		s.must(s.serveBy(time.Now().Add(resumeLimit), alone))
		s.by(time.Now().Add(unreadyLimit), func() error { return s.probe("/readyz", 200, "ready", alone) })
		s.requireWritten()
	})
}

// TestEquallySlowMembersKeepTheirPlaces slows all disks or all links down at once, and lets them
// recover at once.
func TestEquallySlowMembersKeepTheirPlaces(t *testing.T) {
	for name, slow := range slownesses(300*time.Millisecond, 3*time.Second) {
		t.Run(name, func(t *testing.T) {
			play(t, scenePlan(3), func(s *scene) {
				s.write(1)
				s.must(s.AwaitHealthy())
				time.Sleep(time.Minute) // until the leaderships are balanced
				before, err := s.status(s.Nodes()[0])
				s.must(err)
				watch := func() {
					for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
						s.must(s.probe("/readyz", 200, "ready", s.Nodes()...))
						if now, err := s.status(s.Nodes()[0]); err != nil || !slices.Equal(now.Groups, before.Groups) {
							s.must(fmt.Errorf("the leaders were %v, and are %v (%v)", before.Groups, now.Groups, err))
						}
					}
				}
				var writing errgroup.Group
				cure := slow(s, s.Nodes())
				writing.Go(func() error { return s.serveBy(time.Now().Add(time.Minute), s.Nodes()...) })
				watch()
				s.must(writing.Wait())
				cure()
				watch()
				s.requireWritten()
			})
		})
	}
}

// TestASlowMemberLosesItsLeaderships slows down the disk or the links of the node that leads most
// groups.
func TestASlowMemberLosesItsLeaderships(t *testing.T) {
	for name, slow := range slownesses(300 * time.Millisecond) {
		t.Run(name, func(t *testing.T) {
			play(t, scenePlan(3), func(s *scene) {
				s.write(1)
				sick := s.leader()
				cure := slow(s, []*Server{sick})
				s.by(time.Now().Add(handOffLimit), func() error { return s.leads(sick, false) })
				for range 12 {
					time.Sleep(5 * time.Second)
					s.must(s.leads(sick, false))
					s.must(s.serveBy(time.Now().Add(100*time.Millisecond), s.others(sick)...))
				}
				cure()
				s.await(func() error { return s.leads(sick, true) })
				s.requireWritten()
			})
		})
	}
}

// TestLeadershipLeavesAnErraticStore fails or delays every fourth request of one node to the store.
func TestLeadershipLeavesAnErraticStore(t *testing.T) {
	for name, f := range map[string]StoreFault{"Refusals": {Refuse: true}, "Delays": {Delay: 6 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			play(t, storePlan(), func(s *scene) {
				s.write(1)
				time.Sleep(10 * time.Second) // until the leaderships are balanced
				sick, requests := s.leader(), 0
				s.AddStoreFault(func(r StoreRequest) StoreFault {
					if r.Server != sick {
						return StoreFault{}
					}
					if requests++; requests%4 != 0 {
						return StoreFault{}
					}
					return f
				})
				s.write(1)
				s.await(func() error { return s.leads(sick, false) })
				for range 18 { // three times the first probation
					time.Sleep(5 * time.Second)
					s.must(s.leads(sick, false))
				}
				s.requireWritten()
			})
		})
	}
}

// TestMembersOnProbationTakeOver has three outages of the store for all nodes, so that their
// probation lasts two minutes. The last one does not end for one node.
func TestMembersOnProbationTakeOver(t *testing.T) {
	play(t, storePlan(), func(s *scene) {
		outage := func() {
			end := s.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Refuse: r.Write} })
			defer end()
			s.write(1)
			s.awaitStores(placement.StoreFailing)
		}
		for range 2 {
			outage()
			s.awaitStores(placement.StoreRecovering)
		}
		outage()
		sick := s.leader()
		s.AddStoreFault(func(r StoreRequest) StoreFault { return StoreFault{Refuse: r.Server == sick} })
		s.by(time.Now().Add(time.Minute), func() error { return s.leads(sick, false) })
	})
}

// storePlan has three nodes that use their store every second.
func storePlan() Plan {
	p := scenePlan(3)
	p.Config.Groups, p.Config.Cold.Store.URL, p.Config.Cold.Interval = 3, StoreURL, time.Second
	return p
}

// awaitStores returns when all members report a state of their store.
func (s *scene) awaitStores(want placement.StoreState) {
	s.must(s.Await(func(status admin.Status) (bool, string) {
		other := func(m placement.MemberStatus) bool { return m.Health.Store != want }
		return !slices.ContainsFunc(status.Members, other), fmt.Sprint("not every store is ", want)
	}))
}

// slownesses returns ways to slow nodes down, by name: 200 ms of delay on their links to other
// servers, or syncs that take longer.
func slownesses(syncTimes ...time.Duration) map[string]func(*scene, []*Server) (cure func()) {
	all := map[string]func(*scene, []*Server) func(){
		"Links": func(s *scene, nodes []*Server) func() {
			heal := s.network.add(rule{lag: 200 * time.Millisecond, match: s.linksOf(nodes...)})
			return func() { heal() }
		},
	}
	for _, d := range syncTimes {
		all[fmt.Sprint("SyncsOf", d)] = func(_ *scene, nodes []*Server) func() {
			var removers []func() bool
			for _, n := range nodes {
				removers = append(removers, n.addDiskFault(diskFault{of: syncs, delay: d}))
			}
			return func() {
				for _, remove := range removers {
					remove()
				}
			}
		}
	}
	return all
}

// hang makes operations of a disk hang until cure is called. It returns when the first one does. It
// provokes one with an append to each stream and a listing, whose answers nobody waits for.
func (s *scene) hang(n *Server, f diskFault) (cure func() bool) {
	met := make(chan struct{})
	f.hang, f.first = true, func() { close(met) }
	s.Logf("%s hangs in %v", n, f.of)
	cure = n.addDiskFault(f)
	if f.of == reads {
		go s.client(n).Do(context.Background(), http.MethodGet, "streams", nil)
	}
	select {
	case <-met:
	case <-time.After(time.Second):
		if f.files == "" {
			s.must(fmt.Errorf("no operation of %s hangs", n))
		}
	}
	return cure
}

// fillIndex creates streams until a node has moved some of each group to its index.
func (s *scene) fillIndex(n *Server) {
	for i := range 100 {
		w := &sceneWriter{stream: fmt.Sprint("idle/", i)}
		s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Create(ctx, w.stream, nil)
		}))
	}
	s.await(func() error {
		if tables, err := n.FS().List(datadir.IndexPath(n.Config.Data)); len(tables) < s.Plan.Config.Groups {
			return fmt.Errorf("the index of %s has the tables %v (%v)", n, tables, err)
		}
		return nil
	})
}

// without returns all other nodes, and the edges.
func (s *scene) without(n *Server) []*Server { return slices.Concat(s.others(n), s.Edges()) }

// by is await with a deadline.
func (s *scene) by(deadline time.Time, check func() error) {
	for err := check(); err != nil; err = check() {
		if time.Sleep(scenePause); time.Now().After(deadline) {
			s.must(fmt.Errorf("too late: %w", err))
		}
	}
}

// leads returns nil if a node leads some group, or none, in the eyes of another node.
func (s *scene) leads(n *Server, some bool) error {
	status, err := s.status(s.others(n)[0])
	if err != nil || slices.Contains(status.Groups, struct{ Leader string }{n.ID}) != some {
		return fmt.Errorf("the leaders are %v (%v), want %s among them: %v", status.Groups, err, n, some)
	}
	return nil
}

// serveBy appends to each stream through each server, and reads that append there. Its clients
// never give up on a request, and repeat one whose outcome is unknown.
func (s *scene) serveBy(deadline time.Time, servers ...*Server) error {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	repeat := func(what string, send func() (wire.Reply, error)) (wire.Reply, error) {
		for {
			reply, err := send()
			if err == nil && reply.OK() {
				return reply, nil
			}
			if err != nil || !reply.Unsure() || !sleep(ctx, scenePause) {
				return reply, fmt.Errorf("%s has not succeeded in time: %v (%v)", what, reply, err)
			}
		}
	}
	var all errgroup.Group
	for i, w := range s.writers {
		all.Go(func() error {
			for j := range servers {
				n := servers[(i+j)%len(servers)]
				_, err := repeat(fmt.Sprintf("an append to %s at %s", w.stream, n), func() (wire.Reply, error) { return w.appendNext(ctx, s.client(n)) })
				if err != nil {
					return err
				}
				w.written = append(w.written, w.next()...)
				reply, err := repeat(fmt.Sprintf("a read of %s at %s", w.stream, n), func() (wire.Reply, error) { return s.client(n).Read(ctx, w.stream, "now") })
				if at, _ := wire.Position(reply.Next()); err != nil || at != int64(len(w.written)) {
					return errors.Join(err, fmt.Errorf("%s has the tail of %s at %d, want %d", n, w.stream, at, len(w.written)))
				}
			}
			return nil
		})
	}
	return all.Wait()
}
