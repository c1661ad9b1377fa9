package awareness

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
)

const doc stream.Name = "v1/doc"

func cursors() Key { return Key{doc, Default} }

// network is the streams of a cluster, and a bus between its servers.
type network struct {
	t *testing.T

	mu      sync.Mutex
	id      uint64 // incarnation of every stream; 0 if they are deleted
	lookups int
	servers []*server
	nodes   int
	latency time.Duration
}

// server is a hub with its end of the bus.
type server struct {
	*Hub
	net       *network
	feed      *feed.Feed
	edge      bool
	listening map[stream.Name]time.Time // when the other servers learn of it; guarded by net.mu
}

// simulate runs a test in simulated time, and checks that the hubs are empty after a pause.
func simulate(t *testing.T, test func(*network)) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t, id: 1, latency: time.Millisecond}
		test(n)
		time.Sleep(2 * linger)
		for _, s := range n.servers {
			s.mu.Lock()
			if stats := s.Stats(); stats.Channels != 0 || stats.Bytes != 0 || len(s.documents)+len(s.listening) > 0 || s.sweeping {
				t.Errorf("left: %+v, %d documents, listening to %v", stats, len(s.documents), s.listening)
			}
			s.mu.Unlock()
		}
	})
}

func (n *network) start(o Options, edge bool) *server {
	s := &server{net: n, feed: feed.New(feed.Options{}), edge: edge, listening: map[stream.Name]time.Time{}}
	o.Feed, o.Head = s.feed, func(context.Context, stream.Name) (stream.Info, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.lookups++; n.id == 0 {
			return stream.Info{}, stream.ErrGone
		}
		return stream.Info{ID: n.id}, nil
	}
	s.Hub = New(o)
	s.Connect(s)
	if n.servers = append(n.servers, s); !edge {
		n.nodes++
	}
	return s
}

func (n *network) node() *server { return n.start(Options{}, false) }

func (s *server) Listen(name stream.Name) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.listening[name] = time.Now().Add(s.net.latency)
}

func (s *server) Unlisten(name stream.Name) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	delete(s.listening, name)
}

func (s *server) Send(name stream.Name, packet []byte) bool {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for _, to := range s.net.servers {
		if since, ok := to.listening[name]; to != s && (name == "" || ok && !since.After(time.Now())) {
			time.AfterFunc(s.net.latency, func() { to.Receive(packet) })
		}
	}
	return true
}

func (s *server) Announce(packet []byte) { s.Send("", packet) }

func (s *server) Nodes() int {
	if s.edge {
		return 0
	}
	return s.net.nodes
}

// post posts a message, and waits until it has arrived.
func (s *server) post(key Key, client, text string) {
	s.net.t.Helper()
	if _, err := s.Post(s.net.t.Context(), client, key, []byte(text)); err != nil {
		s.net.t.Fatal(err)
	}
	time.Sleep(2 * s.net.latency)
}

func (s *server) open(key Key, client string, from uint64) *Reader {
	s.net.t.Helper()
	r, err := s.Open(s.net.t.Context(), Read{Client: client, Key: key, From: from, Wake: func() {}})
	if err != nil {
		s.net.t.Fatal(err)
	}
	return r
}

// poll reads from a position, and advances it.
func (s *server) poll(key Key, at *uint64) string {
	s.net.t.Helper()
	r := s.open(key, "reader", *at)
	defer r.Close()
	text := textOf(r.Next(maxChannelBytes))
	*at = r.Position()
	return text
}

func textOf(b Batch) (text string) {
	for _, m := range b.Messages {
		text += string(m.Data)
	}
	return text
}

func (n *network) expect(got, want any) {
	n.t.Helper()
	if got != want {
		n.t.Errorf("got %.100v, want %.100v", got, want)
	}
}

func TestAReaderGetsWhatIsPostedAfterOpen(t *testing.T) {
	simulate(t, func(n *network) {
		a, b, edge := n.node(), n.node(), n.start(Options{}, true)
		for i, pair := range [][2]*server{{a, b}, {a, edge}, {edge, b}} {
			key, began := Key{stream.Name(fmt.Sprint("v1/", i)), "c"}, time.Now()
			r := pair[0].open(key, "reader", Now)
			n.expect(time.Since(began), 2*n.latency)
			pair[1].post(key, "ann", "1")
			pair[1].post(Key{key.Stream, "other"}, "ann", "x")
			pair[0].post(key, "bob", "2")
			n.expect(textOf(r.Next(10)), "12")
			r.Close()
		}
		n.nodes++ // one that does not answer
		began := time.Now()
		a.open(cursors(), "reader", Now).Close()
		n.expect(time.Since(began), probeTimeout)
	})
}

func TestAClientAlternatesBetweenServers(t *testing.T) {
	simulate(t, func(n *network) {
		servers, at := []*server{n.node(), n.node(), n.node()}, Now
		for _, s := range servers {
			s.poll(cursors(), &at)
		}
		for i := range 9 {
			servers[i/3].post(cursors(), "ann", fmt.Sprint(i))
			n.expect(servers[i%3].poll(cursors(), &at), fmt.Sprint(i))
			n.expect(servers[(i+1)%3].poll(cursors(), &at), "")
		}
	})
}

func TestAnyPositionLosesNoLaterMessage(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, -time.Second, time.Second, maxSkew, time.Hour} {
		simulate(t, func(n *network) {
			a, b, at := n.node(), n.node(), clock(time.Now().Add(ahead))
			n.expect(a.poll(cursors(), &at), "")
			b.post(cursors(), "ann", "1")
			a.post(cursors(), "bob", "2")
			n.expect(a.poll(cursors(), &at), "12")
			for range 2 { // a change of servers may repeat messages, but not for ever
				b.poll(cursors(), &at)
				a.poll(cursors(), &at)
			}
			n.expect(b.poll(cursors(), &at)+a.poll(cursors(), &at), "")
		})
	}
}

func TestMessagesAreRetainedBriefly(t *testing.T) {
	simulate(t, func(n *network) {
		s := n.node()
		r := s.open(cursors(), "reader", Now)
		defer r.Close()
		for _, c := range "abcde" {
			s.post(cursors(), "ann", strings.Repeat(string(c), MaxMessage))
		}
		b := r.Next(1)
		n.expect(fmt.Sprint(len(b.Messages), b.More, textOf(b)[:1]), "1 truec")
		time.Sleep(retention + sweepInterval)
		n.expect(r.Next(1).Bytes, 0)
		time.Sleep(2 * linger)
		s.post(cursors(), "ann", "f")
		n.expect(textOf(r.Next(1)), "f")
	})
}

func TestRetainedMessagesHaveAnAge(t *testing.T) {
	simulate(t, func(n *network) {
		s := n.node()
		posted := time.Now()
		s.post(cursors(), "ann", "1")
		time.Sleep(25*time.Second - time.Since(posted))
		r := s.open(cursors(), "reader", Earliest)
		defer r.Close()
		s.post(cursors(), "ann", "2")
		b := r.Next(10)
		n.expect(fmt.Sprint(b.Messages[0].Age, b.Messages[1].Age), "25s 0s")
	})
}

func TestLookupsAreReused(t *testing.T) {
	simulate(t, func(n *network) {
		s := n.node()
		tryPost := func() bool {
			_, ok := s.TryPost("ann", cursors(), []byte("x"))
			return ok
		}
		n.expect(tryPost(), false)
		for range 100 {
			s.post(cursors(), "ann", "x")
		}
		n.expect(tryPost(), true)
		n.expect(n.lookups, 1)
		s.Invalidate(doc)
		n.expect(tryPost(), false)
		s.post(cursors(), "ann", "x")
		n.id = 0
		time.Sleep(trustFor)
		_, err := s.Post(t.Context(), "ann", cursors(), []byte("x"))
		n.expect(err, stream.ErrNotFound)
		n.expect(s.Stats().Channels, int64(0))
	})
}

func TestARecreatedStreamHasNewChannels(t *testing.T) {
	simulate(t, func(n *network) {
		informed, uninformed, late := n.node(), n.node(), n.node()
		first, second := informed.open(cursors(), "reader", Now), uninformed.open(cursors(), "reader", Now)
		defer first.Close()
		defer second.Close()
		late.post(cursors(), "ann", "old")
		n.id = 2
		deletion := []stream.Event{{Name: doc, ID: 1, Gone: true}}
		informed.feed.Publish(deletion)
		n.expect(first.Next(10).Dropped, true)

		at := Earliest
		n.expect(informed.poll(cursors(), &at), "")
		late.post(cursors(), "ann", "stale")
		informed.post(cursors(), "ann", "new")
		informed.feed.Publish(deletion)
		n.expect(informed.poll(cursors(), &at), "new")
		n.expect(second.Next(10).Dropped, true)
	})
}

func TestAllServersKnowAChannel(t *testing.T) {
	simulate(t, func(n *network) {
		a, b, key := n.node(), n.node(), Key{doc, "admin"}
		create := func(s *server) bool {
			_, known, err := s.Create(t.Context(), "ann", key)
			n.expect(err, nil)
			time.Sleep(2 * n.latency)
			return known
		}
		n.expect(create(a), false)
		n.expect(create(b), true)
		a.post(key, "ann", "x")
		n.expect(b.Delete(t.Context(), "ann", key), nil)
		time.Sleep(2 * n.latency)
		n.expect(a.poll(key, new(Earliest)), "")
		n.expect(a.Delete(t.Context(), "ann", key), ErrUnknown)
		a.post(key, "ann", "x")
		n.expect(create(b), true)
		time.Sleep(knownFor)
		n.expect(create(a), false)
		n.id++
		n.expect(create(b), false)
	})
}

func TestEachClientHasItsOwnRate(t *testing.T) {
	simulate(t, func(n *network) {
		s := n.node()
		accepted := func(client string, size int) (count int) {
			for ; ; count++ {
				if _, err := s.Post(t.Context(), client, cursors(), make([]byte, size)); err != nil {
					n.expect(err, errRate)
					return count
				}
			}
		}
		n.expect(accepted("ann", 1), rate)
		n.expect(accepted("bob", 10*rateUnit), rate/10)
		time.Sleep(time.Second / 10)
		n.expect(accepted("ann", rateUnit), rate/10)
		n.expect(int(s.Stats().Refused), 3)
	})
}

func TestTheLargestUserYieldsItsChannels(t *testing.T) {
	simulate(t, func(n *network) {
		s := n.start(Options{channels: 4, Retained: maxRetained}, false)
		var readers []*Reader
		for i := range 4 {
			readers = append(readers, s.open(Key{doc, fmt.Sprint(i)}, "greedy", Now))
			defer readers[i].Close()
		}
		_, err := s.Post(t.Context(), "greedy", Key{"v1/other", Default}, []byte("x"))
		n.expect(errors.Is(err, ErrLimit), true)
		s.post(cursors(), "ann", "x")
		n.expect(readers[0].Next(1).Dropped, false)
		n.expect(readers[3].Next(1).Dropped, true)
		n.expect(s.Stats().Channels, int64(4))
	})
}

func TestTheLargestUserYieldsItsMessages(t *testing.T) {
	simulate(t, func(n *network) {
		s, other := n.start(Options{channels: 10, Retained: 50 << 10}, false), n.node()
		large, r := strings.Repeat("x", 10<<10), s.open(cursors(), "reader", Now)
		defer r.Close()
		s.post(cursors(), "bob", "1")
		for range 5 {
			other.post(cursors(), "greedy", large)
		}
		n.expect(int(s.Stats().Dropped), 1)
		_, err := s.Post(t.Context(), "greedy", cursors(), []byte(large))
		n.expect(err, errMemory)
		s.post(cursors(), "ann", large)
		n.expect(textOf(r.Next(maxChannelBytes)), "1"+large)

		for range 20 { // a single client is slowed only by the shortest retention
			s.post(cursors(), "ann", large)
			time.Sleep(minimalRetention / 2)
		}
	})
}
