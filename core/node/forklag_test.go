package node

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

// A node has a fork, but lags in the group of its source. Then the fork's group loses its leader.
func TestAForkIsNotDeniedByALaggingReplicaOfItsSource(t *testing.T) {
	for _, lacks := range []string{"the source", "the source's last bytes"} {
		t.Run(lacks, func(t *testing.T) {
			onTrio(t, nil, func(t *testing.T, c *trio) {
				a, b, late := c.peers[0], c.peers[1], c.peers[2]
				source, fork := inGroup(a.Node, 1, "source"), inGroup(a.Node, 2, "fork")
				c.move(source, a)
				c.move(fork, b)
				cut := func() { c.net.Cut(func(from, to string) bool { return from == a.id && to == late.id }) }
				if lacks == "the source" {
					cut()
				}
				mustCreate(t, a.Node, creation(source, octets))
				if lacks != "the source" {
					time.Sleep(time.Second)
					cut()
				}
				mustAppend(t, a.Node, addition(source, octets, filler(0, 1000)))
				mustCreate(t, b.Node, forking(b.Node, fork, source, stream.CurrentTail, 0))
				from := offset(b.Node, fork, 100)
				time.Sleep(200 * time.Millisecond)
				if !knows(late, fork) {
					t.Fatal("the node lacks the fork, so nothing is proved")
				}
				c.net.Isolate(late.id)
				url := "http://node/v1/stream/" + string(fork[len("v1/"):]) + "?max_bytes=10&offset=" + from.String()
				get := func(n *Node) *httptest.ResponseRecorder {
					w := httptest.NewRecorder()
					c.newHistory().transport(n).(inProcess).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", url, nil))
					return w
				}
				if w := get(b.Node); w.Code != http.StatusOK {
					t.Fatalf("the leader answers %d %s", w.Code, w.Body)
				}
				for i := range 4 {
					if w := get(late.Node); w.Code != http.StatusOK && w.Code != http.StatusServiceUnavailable {
						t.Errorf("read %d of a fork that exists: %d %s", i, w.Code, w.Body)
					}
					time.Sleep(5 * time.Second)
				}
				c.net.Heal()
				c.ready()
			})
		})
	}
}

// A fork of 0.2 gets its own copy during a read, and its source ends. The reader's replica of the
// fork still names that source.
func TestAForkIsNotDeniedByAReplicaThatMissedItsDetachment(t *testing.T) {
	var featureVersion atomic.Uint64
	featureVersion.Store(1)
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = featureVersion.Load }
	}, func(t *testing.T, c *trio) {
		a, b, late := c.peers[0], c.peers[1], c.peers[2]
		createBuckets(t, a.Node, "aaaa")
		const source = "aaaa/doc"
		fork := inGroup(a.Node, map[bool]uint32{false: 1, true: 2}[a.groups.CurrentGroup(source) == 1], "fork")
		c.move(source, a)
		c.move(fork, b)
		mustCreate(t, a.Node, creation(source, jsonType))
		appendRecords(t, a.Node, source, jsonType, 100, 100)
		mustCreate(t, a.Node, forking(a.Node, fork, source, stream.CurrentTail, 0))
		mustDelete(t, a.Node, source)
		page, err := late.Read(t.Context(), fork, store.ReadRequest{Max: 1000})
		if err != nil {
			t.Fatal(err)
		}
		defer page.Release()
		c.net.Cut(func(from, to string) bool { return from == b.id && to == late.id })
		featureVersion.Store(2)
		if err := a.Buckets().Delete(t.Context(), "aaaa"); err != nil {
			t.Fatal(err)
		}
		wantUnused(t, a.Node, "aaaa")
		if err := page.Advance(t.Context()); err != nil && !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("the read: %v", err)
		}
		if _, err := late.Seek(t.Context(), &page.Info, stream.Seek{Number: 1}); err != nil && !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("the seek: %v", err)
		}
		c.net.Heal()
		c.ready()
	})
}
