package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/integration/lib/wire"
)

// The tests of this file check that a server which cannot serve sends its clients away, and that no
// other does.

// dismissLimit is how long a live read may last once its server fails /readyz.
const dismissLimit = 5 * time.Second

// patientPlan has three nodes and an edge, whose live reads never end by their age.
func patientPlan() Plan {
	p := scenePlan(3)
	p.Edges, p.Config.SSERotate, p.Config.LongPollTimeout = 1, time.Hour, time.Hour
	return p
}

// TestAServerThatCannotServeLetsItsReadersGo also wants a node that stays ready to keep its readers
// through the elections.
func TestAServerThatCannotServeLetsItsReadersGo(t *testing.T) {
	cut := func(s *scene, r rule, match func(from, to netip.Addr) bool) {
		r.match = func(from, to netip.Addr) bool { return s.linksOf(s.Servers()...)(from, to) && match(from, to) }
		s.network.add(r)
	}
	for name, strike := range map[string]func(s *scene, node, edge *Server) (victims []*Server){
		"Isolation":    func(s *scene, node, _ *Server) []*Server { s.Isolate(node); return []*Server{node} },
		"IsolatedEdge": func(s *scene, _, edge *Server) []*Server { s.Isolate(edge); return []*Server{edge} },
		"HungDisk": func(s *scene, node, _ *Server) []*Server {
			s.hang(node, diskFault{of: syncs})
			return []*Server{node}
		},
		"InboundLoss": func(s *scene, node, _ *Server) []*Server {
			cut(s, rule{hold: true}, func(_, to netip.Addr) bool { return to == node.ip })
			return []*Server{node}
		},
		"EdgeWithAMinority": func(s *scene, node, edge *Server) []*Server {
			side := []netip.Addr{node.ip, edge.ip}
			cut(s, rule{hold: true}, func(from, to netip.Addr) bool { return slices.Contains(side, from) != slices.Contains(side, to) })
			return []*Server{node, edge}
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, patientPlan(), func(s *scene) {
				s.write(1)
				node, readers := s.leader(), map[*Server]*liveReads{}
				for _, server := range s.Servers() {
					readers[server] = s.listen(server)
				}
				victims := strike(s, node, s.Edges()[0])
				s.await(func() error { return s.probe("/readyz", 503, "not ready", victims...) })
				time.Sleep(dismissLimit)
				for _, server := range victims {
					s.must(readers[server].expect(false))
				}
				time.Sleep(10 * time.Second)
				for _, server := range s.others(node) {
					s.must(readers[server].expect(true))
				}
			})
		})
	}
}

// TestARemovedNodeIsUnreadyAtOnce removes one of four nodes that have all groups, and one of five
// that share them.
func TestARemovedNodeIsUnreadyAtOnce(t *testing.T) {
	for nodes, store := range map[int]string{4: "", 5: StoreURL} {
		t.Run(fmt.Sprint(nodes, "Nodes"), func(t *testing.T) {
			p := patientPlan()
			p.Nodes, p.Edges, p.Config.Cold.Store.URL = nodes, 0, store
			p.Config.HTTPFront = config.HTTPFast
			if store != "" {
				p.Config.HTTPFront = config.HTTPStandard
			}
			play(t, p, func(s *scene) {
				s.write(1)
				s.must(s.AwaitHealthy())
				time.Sleep(dismissLimit) // a slow start may have had a round of dismissal
				stays, removed := s.Nodes()[0], s.Nodes()[nodes-1]
				kept, dismissed := s.listen(stays), s.listen(removed)
				list := s.afterChecksums(func(ctx context.Context) (uint64, error) { return s.Admin(stays).Remove(ctx, removed.ID) })
				s.must(s.Await(admin.Left(removed.ID, list), stays))
				s.by(time.Now().Add(time.Second), func() error { return s.probe("/readyz", 503, "not ready: the other members refuse", removed) })
				s.must(s.probe("/readyz", 200, "ready", s.others(removed)...))
				stream := s.writers[0].stream
				// The request begins to wait before the node gives up.
				s.must(s.unavailableWithin(time.Second, removed, "POST", stream))
				for _, r := range [][2]string{{"POST", stream}, {"GET", stream + "?offset=now"}, {"DELETE", stream}, {"PUT", "new"}, {"GET", "__ds/streams"}} {
					s.must(s.unavailableWithin(200*time.Millisecond, removed, r[0], r[1]))
				}
				time.Sleep(dismissLimit)
				s.must(errors.Join(kept.expect(true), dismissed.expect(false)))
			})
		})
	}
}

// afterChecksums repeats a change of members while they verify their copies, and returns the
// version of the member list.
func (s *scene) afterChecksums(change func(context.Context) (uint64, error)) uint64 {
	for range 10 {
		if list, err := change(context.Background()); !admin.ChecksCopies(err) {
			s.must(err)
			return list
		}
	}
	s.must(errors.New("the members do not finish verifying their copies"))
	return 0
}

// unavailableWithin returns nil if a server answers a request with status 503 in time.
func (s *scene) unavailableWithin(limit time.Duration, server *Server, method, target string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var body io.Reader
	if method == "POST" {
		body = strings.NewReader("x")
	}
	r, err := http.NewRequestWithContext(ctx, method, server.URL()+wire.Root+target, body)
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "text/plain")
	response, err := s.Client().Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusServiceUnavailable {
		return fmt.Errorf("%s %s: %s, want 503", method, target, response.Status)
	}
	return nil
}

// TestANodeThatNeverGetsReadySendsItsClientsAway starts a node without its majority.
func TestANodeThatNeverGetsReadySendsItsClientsAway(t *testing.T) {
	play(t, patientPlan(), func(s *scene) {
		s.write(1)
		for _, n := range s.Nodes() {
			n.Kill()
		}
		node := s.Nodes()[0]
		node.Start()
		client := s.Client()
		s.await(func() error {
			response, err := client.Get(node.URL() + "/")
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if _, err = io.Copy(io.Discard, response.Body); err == nil && !response.Close {
				err = errors.New("the node keeps the connection")
			}
			return err
		})
	})
}

// TestAnEdgeWithAStoreKeepsItsReaders kills all nodes. The store stands in for them for a minute.
func TestAnEdgeWithAStoreKeepsItsReaders(t *testing.T) {
	p := patientPlan()
	p.Config.Cold.Store.URL, p.Config.Cold.Interval = StoreURL, time.Second
	play(t, p, func(s *scene) {
		s.write(1)
		time.Sleep(15 * time.Second) // until the store has a heartbeat
		edge := s.Edges()[0]
		readers := s.listen(edge)
		for _, n := range s.Nodes() {
			n.Kill()
		}
		s.await(func() error { return s.probe("/readyz", 503, "not ready", edge) })
		time.Sleep(2 * dismissLimit)
		s.must(readers.expect(true))
		s.await(func() error { return readers.expect(false) })
	})
}

// TestARollingRestartRefusesNoRequest restarts all servers behind a TCP balancer that follows
// /readyz with a delay.
func TestARollingRestartRefusesNoRequest(t *testing.T) {
	p := patientPlan()
	p.Config.DrainDelay = 5 * time.Second
	play(t, p, func(s *scene) {
		s.write(1)
		ctx, stop := context.WithCancel(context.Background())
		defer stop()
		var ready atomic.Pointer[[]*Server]
		ready.Store(new(s.Servers()))
		go func() {
			for sleep(ctx, 3*time.Second) {
				ready.Store(new(slices.DeleteFunc(s.Servers(), func(n *Server) bool { return s.probe("/readyz", 200, "ready", n) != nil })))
			}
		}()
		var writers errgroup.Group
		for i, w := range s.writers {
			turn := i - 1 // each server begins with one writer
			client := wire.Over("http://balancer", &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				servers := *ready.Load()
				turn++
				return s.clients.Dial(ctx, servers[turn%len(servers)].address(publicPort))
			}})
			writers.Go(func() error {
				for sleep(ctx, 100*time.Millisecond) {
					if reply, err := client.Append(context.Background(), w.stream, []byte("x")); err != nil || !reply.OK() {
						return fmt.Errorf("an append to %s: %v (%v)", w.stream, reply, err)
					}
					w.written = append(w.written, 'x')
				}
				return nil
			})
		}
		for _, server := range s.Servers() {
			time.Sleep(4 * time.Second)
			server.Stop()
			server.Start()
			s.must(server.AwaitReady(ctx))
		}
		stop()
		s.must(writers.Wait())
		s.requireWritten()
	})
}

// liveReads are one live read of each kind at a server.
type liveReads struct {
	server *Server
	all    []string
	ended  sync.Map // by target
}

func liveTargets(s *scene) []string {
	stream := s.writers[0].stream
	return []string{
		stream + "?offset=now&live=sse", stream + "?offset=now&live=long-poll", "__ds/streams?live=sse",
		stream + "?awareness=default&offset=now&live=sse", stream + "?awareness=default&offset=now&live=long-poll",
	}
}

// listen begins live reads, and returns once they wait.
func (s *scene) listen(server *Server) *liveReads {
	l := &liveReads{server: server, all: liveTargets(s)}
	for _, target := range l.all {
		go func() {
			response, err := s.Client().Get(server.URL() + wire.Root + target)
			if err == nil {
				_, err = io.Copy(io.Discard, response.Body)
				err = errors.Join(err, response.Body.Close())
			}
			l.ended.Store(target, err)
		}()
	}
	time.Sleep(time.Second)
	s.must(l.expect(true))
	return l
}

func (l *liveReads) open() []string {
	return slices.DeleteFunc(slices.Clone(l.all), func(target string) bool { _, ended := l.ended.Load(target); return ended })
}

// expect returns nil if all reads are open, or none.
func (l *liveReads) expect(all bool) error {
	if open := l.open(); all && len(open) < len(l.all) || !all && len(open) > 0 {
		return fmt.Errorf("%s has the live reads [%s]; want all: %t", l.server, strings.Join(open, " "), all)
	}
	return nil
}

// TestNoAppendCrossesTheEndOfItsLeader appends through an edge at the moment when a node exits. The
// edge has sent nothing since that node handed its leaderships over.
func TestNoAppendCrossesTheEndOfItsLeader(t *testing.T) {
	play(t, patientPlan(), func(s *scene) {
		s.write(1)
		edge := s.client(s.Edges()[0])
		appendToAll := func() {
			var all errgroup.Group
			for _, w := range s.writers {
				all.Go(func() error {
					if reply, err := edge.Append(context.Background(), w.stream, []byte("x")); err != nil || !reply.OK() {
						return fmt.Errorf("an append to %s: %v (%v)", w.stream, reply, err)
					}
					w.written = append(w.written, 'x')
					return nil
				})
			}
			s.must(all.Wait())
		}
		for _, n := range slices.Concat(s.Nodes(), s.Nodes()) {
			time.Sleep(3 * time.Second)
			appendToAll()
			n.Stop()
			appendToAll()
			n.Start()
			s.must(n.AwaitReady(context.Background()))
		}
		s.requireWritten()
	})
}
