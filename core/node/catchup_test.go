package node

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
)

// roundTrip is how long a call of a distantCaller takes. Nothing else takes time, so the virtual
// clock counts serial calls.
const roundTrip = time.Millisecond

type distantCaller struct{ rpc.Caller }

func (d distantCaller) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	time.Sleep(roundTrip)
	return d.Caller.Call(ctx, peer, m, payload...)
}

func (d distantCaller) CallUntil(ctx context.Context, u rpc.Until, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	time.Sleep(roundTrip)
	return d.Caller.CallUntil(ctx, u, peer, m, payload...)
}

// withRoundTrips makes a cluster with pieces of the usual size, whose calls take a roundTrip.
func withRoundTrips(c *trio) {
	c.net.Delay(0)
	c.tune = func(o *Options) {
		o.Watermarks.Flush, o.Watermarks.Evict, o.Watermarks.Reject, o.PieceBytes = 16<<20, 32<<20, 64<<20, 0
		o.SegmentBytes, o.JournalBytes = 16<<20, 64<<20
		o.Cluster.Calls = distantCaller{o.Cluster.Calls}
	}
}

// stopwatch is a client that leaves when it has been told often enough that it is up to date.
type stopwatch struct {
	*httptest.ResponseRecorder
	left  int
	at    time.Time
	leave func()
}

func (w *stopwatch) Write(p []byte) (int, error) {
	if w.left > 0 {
		w.at = time.Now()
		w.left -= bytes.Count(p, []byte(`"upToDate":true`)) + bytes.Count(p, []byte(`"up_to_date":true`))
	}
	if w.left <= 0 {
		w.leave()
	}
	return w.ResponseRecorder.Write(p)
}

// handlerOf returns the API of a node that reads with r.
func handlerOf(n *Node, r *reader) *httpapi.Handler {
	return httpapi.New(httpapi.Options{
		Access:   access.AllowAll{},
		Writer:   n,
		Reader:   r,
		Records:  r,
		Buckets:  n.Buckets(),
		Settings: n.BucketPolicy(),
		Tails:    feed.NewHub(feed.Options{}),
		Changes:  feed.New(feed.Options{}),
	})
}

// catchUp makes a live request until so many streams are up to date. It returns the events, and the
// serial calls before the last.
func catchUp(t *testing.T, h *httpapi.Handler, streams int, method, url, body string) (events string, trips int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w, began := &stopwatch{ResponseRecorder: httptest.NewRecorder(), left: streams, leave: cancel}, time.Now()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, url, strings.NewReader(body)))
	if err := h.Drain(t.Context()); err != nil || w.left != 0 {
		t.Fatalf("%d streams are not up to date: %v, %d %.300s", w.left, err, w.Code, w.Body)
	}
	return w.Body.String(), int(w.at.Sub(began) / roundTrip)
}

// longChat creates a JSON stream of 2 MB in group 1, and returns its name and its number of
// messages.
func longChat(t *testing.T, n *Node) (stream.Name, int) {
	c := creation(inGroup(n, 1, "chat"), jsonType)
	c.Data = bytes.Repeat([]byte(`"token`+strings.Repeat("x", 992)+"\"\n"), 2000)
	mustCreate(t, n, c)
	settled()
	return c.Name, 2000
}

func TestRoundTripsOfAnSSECatchUp(t *testing.T) {
	onTrio(t, func(c *trio) { withRoundTrips(c); scattered(c) }, func(t *testing.T, c *trio) {
		name, messages := longChat(t, c.peers[0].Node)
		for _, p := range c.peers {
			most := 3
			if p.group(name).Remote != nil {
				most = 16 + 3 // the bytes of each page are in the leader's memory
			}
			events, trips := catchUp(t, handlerOf(p.Node, p.reader), 1, http.MethodGet, httpapi.Root+name.Path()+"?offset=-1&live=sse", "")
			t.Logf("node %s: %d round trips", p.id, trips)
			if got, pages := strings.Count(events, `"token`), strings.Count(events, "event: control"); got != messages || pages != 16 || trips > most {
				t.Errorf("node %s: %d messages in %d events after %d round trips, want at most %d", p.id, got, pages, trips, most)
			}
		}
	})
}

// The feed of these nodes is not connected. On a server, it takes one more round trip to register
// the streams.
func TestRoundTripsOfAnInbox(t *testing.T) {
	t.Run("with replicas", func(t *testing.T) { countInbox(t, withRoundTrips, 3) })
	t.Run("without some", func(t *testing.T) { countInbox(t, func(c *trio) { withRoundTrips(c); scattered(c) }, 10) })
}

func countInbox(t *testing.T, cluster func(*trio), most int) {
	onTrio(t, cluster, func(t *testing.T, c *trio) {
		var list []string
		for i := range 200 {
			made := creation(numbered(i), jsonType)
			made.Data = []byte("1\n")
			mustCreate(t, c.peers[0].Node, made)
			list = append(list, `{"stream_id":"`+made.Name.Path()+`"}`)
		}
		settled()
		for _, p := range c.peers {
			body := `{"streams":[` + strings.Join(list, ",") + `]}`
			events, trips := catchUp(t, handlerOf(p.Node, p.reader), 200, http.MethodPost, httpapi.Root+"__ds/streams?live=sse", body)
			t.Logf("node %s: %d round trips", p.id, trips)
			if got := strings.Count(events, `"messages":[1]`); got != 200 || trips > most {
				t.Errorf("node %s: %d messages after %d round trips", p.id, got, trips)
			}
		}
	})
}

// pager reads a stream in pages of 1000 bytes.
type pager struct {
	store.CatchUp
	node *Node
	name stream.Name
	from stream.Offset
	got  []byte
}

func (p *pager) next(ctx context.Context) (upToDate bool, err error) {
	page, err := p.Read(ctx, p.node, p.name, store.ReadRequest{From: p.from, Max: 1000, Live: true})
	if err != nil {
		return false, err
	}
	p.from, upToDate = page.Info.At(page.Next), page.UpToDate()
	data, err := storetest.ReadPage(ctx, page)
	p.got = append(p.got, data...)
	return upToDate, err
}

// duringCatchUps calls test for each node, two pages into a new stream of 20 pages. One node has no
// replica of its group.
func duringCatchUps(t *testing.T, expiry stream.Expiry, test func(t *testing.T, writer *Node, p *pager, want []byte)) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		for _, peer := range c.peers {
			made := creation(inGroup(peer.Node, 1, peer.id), octets)
			made.Data, made.Expiry = filler(1, 20_000), expiry
			mustCreate(t, peer.Node, made)
			p := &pager{node: peer.Node, name: made.Name}
			for range 2 {
				if _, err := p.next(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			test(t, c.peers[0].Node, p, filler(1, 20_000))
			p.Close()
		}
	})
}

func TestACatchUpEndsAtThePresentTail(t *testing.T) {
	duringCatchUps(t, stream.Forever(), func(t *testing.T, writer *Node, p *pager, want []byte) {
		for upToDate, err := false, error(nil); !upToDate; {
			if len(p.got) == 19_000 || len(p.got) == 5000 {
				more := filler(len(p.got), 1500)
				mustAppend(t, writer, addition(p.name, octets, more))
				want = append(want, more...)
			}
			if upToDate, err = p.next(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(p.got, want) {
			t.Errorf("up to date after %d of %d bytes, or with other ones", len(p.got), len(want))
		}
	})
}

func TestACatchUpEndsWithItsBytes(t *testing.T) {
	remove := func(t *testing.T, n *Node, name stream.Name) { mustDelete(t, n, name) }
	for change, test := range map[string]struct {
		do   func(*testing.T, *Node, stream.Name)
		want error
	}{
		"deleted": {remove, stream.ErrNotFound},
		"recreated": {func(t *testing.T, n *Node, name stream.Name) {
			remove(t, n, name)
			c := creation(name, octets)
			c.Data = filler(2, 30_000)
			mustCreate(t, n, c)
		}, stream.ErrForeignOffset},
		"trimmed": {func(t *testing.T, n *Node, name stream.Name) {
			trim := &stream.Command{Op: stream.OpTrim, Name: name, ID: offset(n, name, 1).Incarnation, Position: 20_000, Automatic: true}
			if _, err := n.Change(t.Context(), trim); err != nil {
				t.Fatal(err)
			}
		}, stream.ErrTrimmed},
	} {
		t.Run(change, func(t *testing.T) {
			duringCatchUps(t, stream.Forever(), func(t *testing.T, writer *Node, p *pager, want []byte) {
				test.do(t, writer, p.name)
				// A replica ends the catch-up as soon as it knows of the change.
				if g := p.node.group(p.name); g.Remote == nil {
					if err := g.Confirm(t.Context()); err != nil {
						t.Fatal(err)
					}
				} else {
					if _, err := p.next(t.Context()); err == nil && !bytes.HasPrefix(want, p.got) {
						t.Error("got bytes of another stream")
					}
					time.Sleep(store.ConfirmedFor)
				}
				if _, err := p.next(t.Context()); !errors.Is(err, test.want) {
					t.Errorf("%v, want %v", err, test.want)
				}
			})
		})
	}
}

func TestACatchUpRenewsItsStreamUntilItStalls(t *testing.T) {
	duringCatchUps(t, stream.Expiry{TTL: 1}, func(t *testing.T, _ *Node, p *pager, _ []byte) {
		for range 10 {
			time.Sleep(400 * time.Millisecond)
			if _, err := p.next(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		if _, err := p.next(t.Context()); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("after the expiry: %v", err)
		}
	})
}

func TestACatchUpEndsWhenItsStreamExpires(t *testing.T) {
	onTrio(t, scattered, func(t *testing.T, c *trio) {
		for _, peer := range c.peers {
			made, end := creation(inGroup(peer.Node, 1, peer.id), octets), time.Now().Add(10*time.Second)
			made.Data, made.Expiry.ExpiresAt = filler(1, 20_000), end.UnixMilli()
			mustCreate(t, peer.Node, made)
			p := &pager{node: peer.Node, name: made.Name}
			time.Sleep(time.Until(end) - store.ConfirmedFor/4)
			if _, err := p.next(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(store.ConfirmedFor / 2)
			if _, err := p.next(t.Context()); !errors.Is(err, stream.ErrNotFound) {
				t.Errorf("node %s, after the expiry: %v", peer.id, err)
			}
			p.Close()
		}
	})
}

func TestACatchUpGoesOnAfterASplit(t *testing.T) {
	onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
		var pagers []*pager
		for _, name := range splitStreams() {
			made := creation(name, octets)
			made.Data = filler(1, 20_000)
			mustCreate(t, c.peers[0].Node, made)
			pagers = append(pagers, &pager{node: c.peers[1].Node, name: name})
		}
		for i := range 20 {
			if i == 2 {
				c.split(0, false)
			}
			for _, p := range pagers {
				if upToDate, err := p.next(t.Context()); err != nil || upToDate != (i == 19) {
					t.Fatalf("page %d of %s: up to date %v, %v", i, p.name, upToDate, err)
				}
			}
		}
		for _, p := range pagers {
			if p.Close(); !bytes.Equal(p.got, filler(1, 20_000)) {
				t.Errorf("%s has other bytes", p.name)
			}
			mustDelete(t, p.node, p.name)
		}
	})
}
