package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/config"
	"ursula/control/admin"
	"ursula/core/cold/manifest"
	"ursula/core/restore"
	"ursula/integration/lib/wire"
)

// The tests of this file are fixed scenarios that mostly wait for the cluster's timers.

// TestAnIsolatedNodeIsNotReady cuts off the node that leads most groups. A load balancer must see
// that, and must see no change on the other nodes, or after the node is back.
func TestAnIsolatedNodeIsNotReady(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		alone := s.leader()
		others := slices.DeleteFunc(s.Nodes(), func(n *Server) bool { return n == alone })
		awaitProbe := func(status int, text string) {
			s.await(func() error {
				s.must(s.probe("/readyz", 200, "ready", others...))
				return s.probe("/readyz", status, text, alone)
			})
		}
		s.must(s.probe("/readyz", 200, "ready", s.Nodes()...))
		heal := s.Isolate(alone)
		awaitProbe(503, "not ready: 4 of 4 groups have no leader that this node can ask")
		s.must(s.probe("/healthz", 200, "ok", s.Nodes()...))
		heal()
		awaitProbe(200, "ready")
		for range 500 { // while leaderships move back
			s.must(s.probe("/readyz", 200, "ready", s.Nodes()...))
			time.Sleep(scenePause)
		}
	})
}

// TestANewDiskOutwaitsAStalePeer replaces a disk while the node reaches only a peer that has not
// heard of that.
func TestANewDiskOutwaitsAStalePeer(t *testing.T) {
	p := scenePlan(5)
	p.Config.Groups = 1
	play(t, p, func(s *scene) {
		stale, replaced := s.Nodes()[3], s.Nodes()[4]
		cutOff := func(ip netip.Addr) bool { return ip == stale.ip || ip == replaced.ip }
		heal := s.network.add(rule{hold: true, match: func(from, to netip.Addr) bool {
			return cutOff(from) != cutOff(to) && from != s.clients.ip && to != s.clients.ip
		}})
		s.must(s.ReplaceDisk(replaced, func() {
			time.Sleep(20 * time.Second)
			s.must(replaced.Err())
			heal()
		}))
	})
}

// TestADeletedBackupStaysDeleted deletes one of two backups after a change of store. The former
// store keeps its parts, which must not appear in the store that the cluster ends up with.
func TestADeletedBackupStaysDeleted(t *testing.T) {
	const first, second = "s3://simulation/first", "s3://simulation/second"
	for name, c := range map[string]struct {
		nodes   int
		copied  bool   // the migration completes before the deletion
		restart string // the store of a restart after the deletion; "" for no restart
	}{
		"Restart":      {nodes: 1, restart: second},
		"OtherMembers": {nodes: 3},
		"Return":       {nodes: 1, copied: true, restart: first},
	} {
		t.Run(name, func(t *testing.T) {
			p := scenePlan(c.nodes)
			p.Config.Cold.Store.URL = first
			play(t, p, func(s *scene) {
				s.write(5)
				s.must(errors.Join(s.CreateBackup("deleted"), s.CreateBackup("kept")))
				resume := s.AddStoreFault(func(r StoreRequest) StoreFault {
					// Each round of a migration begins with a probe.
					return StoreFault{Refuse: !c.copied && strings.HasPrefix(r.Key, "probe/")}
				})
				s.restartWith(second)
				if c.copied {
					s.awaitCopied()
				}
				s.must(s.DeleteBackup("deleted"))
				if c.restart != "" {
					s.restartWith(c.restart)
				}
				resume()
				s.awaitCopied()
				store := cmp.Or(c.restart, second)
				if names, err := s.backupsIn(store); err != nil || !slices.Equal(names, []string{"kept"}) {
					s.must(fmt.Errorf("%s has parts of the backups %v (%v), want only kept", store, names, err))
				}
				s.must(s.VerifyStore(store))
			})
		})
	}
}

// TestAnArchiveKeepsItsBackups names a store with the only copy of a backup in --cold, by mistake.
// The node refuses it, unless release 0.2 made the copy and so left it unmarked.
func TestAnArchiveKeepsItsBackups(t *testing.T) {
	const store, archive = "s3://simulation/store", "s3://simulation/archive"
	for _, marked := range []bool{true, false} {
		t.Run(fmt.Sprint("marked=", marked), func(t *testing.T) {
			p := scenePlan(1)
			p.Config.Cold.Store.URL = store
			play(t, p, func(s *scene) {
				ctx := context.Background()
				s.write(5)
				s.must(s.CreateBackup("archived"))
				from, err := s.OpenStore(ctx, coldstore.Description{URL: store})
				s.must(err)
				to, err := s.OpenStore(ctx, coldstore.Description{URL: archive})
				s.must(err)
				if !marked {
					id, err := manifest.ReadIdentity(ctx, from)
					s.must(errors.Join(err, manifest.Claim(ctx, to, id)))
				}
				_, err = restore.CopyBackup(ctx, from, to, "archived")
				s.must(errors.Join(err, s.DeleteBackup("archived")))
				if marked {
					s.expectRefusal(archive)
					s.restartWith(store)
					time.Sleep(time.Minute)
				} else {
					s.restartWith(archive)
					s.awaitCopied()
				}
				if names, err := s.backupsIn(archive); err != nil || len(names) != 1 {
					s.must(fmt.Errorf("the archive has the backups %v (%v), want archived", names, err))
				}
			})
		})
	}
}

// expectRefusal restarts the first node with a store that it must refuse.
func (s *scene) expectRefusal(store string) {
	n := s.Nodes()[0]
	n.Stop()
	useStore(n, store)
	n.Start()
	if err := n.AwaitReady(context.Background()); !errors.Is(n.Err(), manifest.ErrForeign) {
		s.must(fmt.Errorf("%s started with %s: %v", n.ID, store, err))
	}
}

// restartWith restarts one node after the other with a store.
func (s *scene) restartWith(store string) {
	for _, n := range s.Nodes() {
		n.Stop()
		useStore(n, store)
		n.Start()
		s.must(n.AwaitReady(context.Background()))
		s.write(1)
	}
}

// awaitCopied waits until every node has one former store, and has copied it.
func (s *scene) awaitCopied() {
	for _, n := range s.Nodes() {
		s.must(s.retryStep("wait for the migration of "+n.ID, func(ctx context.Context) error {
			former, err := s.Admin(n).FormerStores(ctx)
			if err == nil && (len(former) != 1 || !former[0].Copied) {
				err = fmt.Errorf("its former stores are %+v", former)
			}
			return err
		}))
	}
}

// TestAStopDuringTheStartIsClean stops a node that still waits for its peers.
func TestAStopDuringTheStartIsClean(t *testing.T) {
	Run(t, scenePlan(3), func(c *Cluster) error {
		alone := c.Nodes()[0]
		alone.Start()
		time.Sleep(10 * time.Second)
		if !alone.Running() {
			return fmt.Errorf("the node did not wait: %v", alone.Err())
		}
		alone.Stop()
		return alone.Err()
	})
}

// TestAnIsolatedNodeCatchesUp cuts a node off until the others have dropped the log that it needs.
// Its clients must not get an old tail meanwhile. Killing another node afterwards shows that it
// has everything and votes.
func TestAnIsolatedNodeCatchesUp(t *testing.T) {
	play(t, scenePlan(3), func(s *scene) {
		alone, other := s.Nodes()[1], s.Nodes()[2]
		s.write(5)
		heal := s.Isolate(alone)
		s.write(200) // four times the hot bytes
		for _, w := range s.writers {
			ctx, cancel := context.WithTimeout(context.Background(), sceneAttempt)
			reply, err := s.client(alone).Head(ctx, w.stream)
			cancel()
			if at, _ := wire.Position(reply.Next()); err == nil && !reply.Unsure() && at != int64(len(w.written)) {
				s.must(fmt.Errorf("the isolated node answers HEAD with %v, want 503 or the tail %d", reply, len(w.written)))
			}
		}
		heal()
		s.write(50)
		s.await(func() error {
			status, err := s.status(alone)
			for _, m := range status.Members {
				if m.ID == alone.ID && m.CaughtUp == len(status.Groups) && m.Votes == len(status.Groups) {
					return nil
				}
			}
			return fmt.Errorf("%s is behind: %+v, %v", alone, status.Members, err)
		})
		other.Kill()
		s.write(5)
		s.requireWritten()
	})
}

// TestFiveNodesDoWithoutTwo kills two of five nodes, and then a third. Without a majority nothing
// is acknowledged, and clients are told to retry.
func TestFiveNodesDoWithoutTwo(t *testing.T) {
	play(t, scenePlan(5), func(s *scene) {
		for range 2 {
			s.write(20)
			s.leader().Kill()
		}
		s.write(20)
		third, w := s.leader(), s.writers[0]
		third.Kill()
		for _, n := range s.living() {
			requireRefusal := func(reply wire.Reply, err error) {
				if err != nil || reply.Status != http.StatusServiceUnavailable || reply.Header.Get("Retry-After") == "" {
					s.must(fmt.Errorf("%s has no majority and answers %v, Retry-After %q (%v)", n, reply, reply.Header.Get("Retry-After"), err))
				}
			}
			requireRefusal(w.appendNext(context.Background(), s.client(n)))
			requireRefusal(s.client(n).Head(context.Background(), w.stream))
		}
		third.Start()
		s.must(third.AwaitReady(context.Background()))
		s.write(20)
		s.requireWritten()

		s.must(s.Start(context.Background()))
		s.write(5)
		s.must(s.CompareReplicas())
		s.requireWritten()
	})
}

// TestTheHeartbeatNamesAllGroups has one node write what it learns from the leaders of other
// groups.
func TestTheHeartbeatNamesAllGroups(t *testing.T) {
	p := scenePlan(3)
	p.Config.Groups, p.Config.Cold.Store.URL = 6, StoreURL
	play(t, p, func(s *scene) {
		store, err := s.OpenStore(context.Background(), p.Config.Cold.Store)
		s.must(err)
		s.await(func() error {
			type group struct{ Term uint64 }
			var heartbeat struct{ Content struct{ Groups []group } }
			text, _, err := store.Read(context.Background(), "heartbeat.json", 1<<20)
			err = errors.Join(err, json.Unmarshal(text, &heartbeat))
			if groups := heartbeat.Content.Groups; err != nil || len(groups) < p.Config.Groups || slices.Contains(groups, group{}) {
				return fmt.Errorf("the heartbeat has the terms %v (%v)", groups, err)
			}
			return nil
		})
	})
}

const (
	scenePause   = 20 * time.Millisecond // delay between two polls or attempts
	sceneAttempt = 3 * time.Second       // time until a writer asks another node
	sceneLine    = 20_000                // bytes of an append
)

// scenePlan is a cluster with default settings, but so small that little data reaches every tier.
func scenePlan(nodes int) Plan {
	c := config.Default()
	c.Groups, c.Hot.Bytes, c.SegmentBytes, c.Access.Insecure = 4, 4<<20, 1<<20, true
	return Plan{
		Seed: 1, Nodes: nodes, Config: c, Shards: 1,
		NetworkLatency: 300 * time.Microsecond, SyncLatency: time.Millisecond, StoreLatency: time.Millisecond,
	}
}

// scene is a started cluster with the helpers of scenarios. They end the scenario at the first
// failure, so they are for its own goroutine.
type scene struct {
	*Cluster
	lasting   context.Context // ends with the scenario
	transport http.RoundTripper
	writers   []*sceneWriter // writers of four streams, from the first write on
}

// sceneFailure is the panic with which a scenario ends early.
type sceneFailure struct{ error }

func play(t *testing.T, p Plan, scenario func(*scene)) {
	t.Parallel()
	r := Run(t, p, func(c *Cluster) (err error) {
		defer func() {
			switch v := recover().(type) {
			case nil:
			case sceneFailure:
				err = v.error
			default:
				panic(v)
			}
		}()
		lasting, end := context.WithCancel(context.Background())
		defer end()
		s := &scene{Cluster: c, lasting: lasting, transport: c.Client().Transport}
		s.must(c.Start(context.Background()))
		scenario(s)
		return nil
	})
	for _, figure := range r.Figures {
		t.Log("figure:", figure)
	}
	t.Logf("simulated %v in %v of CPU time", r.Simulated, r.CPU)
}

func (s *scene) must(err error) {
	if err != nil {
		panic(sceneFailure{err})
	}
}

// retry calls check until it returns nil, and returns its last error if that takes too long.
func (*scene) retry(check func() error) error {
	for end := time.Now().Add(patience); ; time.Sleep(scenePause) {
		if err := check(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

func (s *scene) await(check func() error) { s.must(s.retry(check)) }

func (s *scene) client(n *Server) *wire.Client { return wire.Over(n.URL(), s.transport) }

func (s *scene) living() []*Server {
	return slices.DeleteFunc(s.Nodes(), func(n *Server) bool { return !n.Running() })
}

// admin gets a path from a node's admin port.
func (s *scene) admin(n *Server, path string) (status int, body []byte, err error) {
	response, err := (&http.Client{Transport: s.transport}).Get(n.AdminURL() + path)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}

// probe returns nil if all nodes answer with the status, and a body that begins with the text.
func (s *scene) probe(path string, status int, text string, nodes ...*Server) error {
	for _, n := range nodes {
		if got, body, err := s.admin(n, path); err != nil || got != status || !bytes.HasPrefix(body, []byte(text)) {
			return fmt.Errorf("%s of %s is %d %q (%v), want %d %q", path, n, got, body, err, status, text)
		}
	}
	return nil
}

func (s *scene) decode(n *Server, path string, into any) error {
	status, body, err := s.admin(n, path)
	if err != nil || status != http.StatusOK {
		return fmt.Errorf("%s of %s is %d %q (%v)", path, n, status, body, err)
	}
	return json.Unmarshal(body, into)
}

type sceneStatus struct {
	Members []struct {
		ID              string
		Votes, CaughtUp int
	}
	Groups []struct{ Leader string }
}

func (s *scene) status(n *Server) (status sceneStatus, err error) {
	err = s.decode(n, "/v1/cluster", &status)
	return status, err
}

// leader returns the node that leads most groups, once every group has a living leader.
func (s *scene) leader() (best *Server) {
	s.await(func() error {
		living := s.living()
		status, err := s.status(living[0])
		leads, led := map[string]int{}, 0
		for _, g := range status.Groups {
			leads[g.Leader]++
		}
		for _, n := range living {
			led += leads[n.ID]
		}
		if err != nil || led < len(status.Groups) {
			return fmt.Errorf("the leaders are %v (%v)", leads, err)
		}
		best = slices.MaxFunc(living, func(a, b *Server) int { return leads[a.ID] - leads[b.ID] })
		return nil
	})
	return best
}

// sceneWriter appends numbered lines to one stream as a producer.
type sceneWriter struct {
	stream  string
	node    int // the one that answered last
	written []byte
}

func (w *sceneWriter) next() []byte {
	return fmt.Appendf(nil, "%0*d\n", sceneLine-1, len(w.written)/sceneLine)
}

func (w *sceneWriter) appendNext(ctx context.Context, node *wire.Client) (wire.Reply, error) {
	return node.Append(ctx, w.stream, w.next(), wire.Producer("writer", 0, len(w.written)/sceneLine)...)
}

// insist tries one node after the other until a request succeeds. A definite refusal is an error.
func (s *scene) insist(w *sceneWriter, send func(context.Context, *wire.Client) (wire.Reply, error)) (refusal error) {
	err := s.retry(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), sceneAttempt)
		defer cancel()
		n := s.Nodes()[w.node%len(s.Nodes())]
		reply, err := send(ctx, s.client(n))
		if err == nil && reply.OK() {
			return nil
		}
		w.node++
		failure := fmt.Errorf("%s: %s answers %v (%v)", w.stream, n, reply, err)
		if err == nil && !reply.Unsure() {
			refusal, failure = failure, nil
		}
		return failure
	})
	return errors.Join(err, refusal)
}

// write appends so many lines to each stream, to all of them at the same time.
func (s *scene) write(lines int) {
	for len(s.writers) < 4 {
		w := &sceneWriter{stream: fmt.Sprint("written/", len(s.writers))}
		s.must(s.insist(w, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Create(ctx, w.stream, nil)
		}))
		s.writers = append(s.writers, w)
	}
	var all errgroup.Group
	for _, w := range s.writers {
		all.Go(func() error {
			for range lines {
				if err := s.insist(w, w.appendNext); err != nil {
					return err
				}
				w.written = append(w.written, w.next()...)
			}
			return nil
		})
	}
	s.must(all.Wait())
}

// requireWritten wants every living node to return exactly what was acknowledged.
func (s *scene) requireWritten() {
	for _, n := range s.living() {
		for _, w := range s.writers {
			reply, err := wire.Patient{Client: s.client(n)}.ReadAll(context.Background(), w.stream)
			if err != nil || !bytes.Equal(reply.Body, w.written) {
				s.must(fmt.Errorf("%s has %d bytes of %s, want %d (%v)", n, len(reply.Body), w.stream, len(w.written), err))
			}
		}
	}
}

// TestANodeReportsItsOwnRemoval sends the commands to the node that leaves, as an operator on its
// host does. The others close its connections when it has left, so it never gets the member list
// without it.
func TestANodeReportsItsOwnRemoval(t *testing.T) {
	p := scenePlan(5)
	p.Config.Groups = 1
	play(t, p, func(s *scene) {
		s.must(s.AwaitHealthy())
		removed, replaced, successor := s.Nodes()[4], s.Nodes()[3], s.AddNode()
		list := s.afterChecksums(func(ctx context.Context) (uint64, error) { return s.Admin(removed).Remove(ctx, removed.ID) })
		s.must(s.Await(admin.Left(removed.ID, list), removed))
		s.must(s.Await(admin.Left(removed.ID, list), s.Nodes()[0]))

		successor.SetPeers(s.Nodes()[0], successor)
		successor.Start()
		list = s.afterChecksums(func(ctx context.Context) (uint64, error) {
			return s.Admin(replaced).Replace(ctx, replaced.ID, successor.Peer())
		})
		s.must(s.Await(admin.Left(replaced.ID, list), replaced))
		s.must(s.Await(admin.Replaced(replaced.ID, successor.ID, list), successor))
	})
}
