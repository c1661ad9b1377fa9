package node

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/storage/vfs/faultfs"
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
				get := func(n *Node) *httptest.ResponseRecorder { return c.get(n, fork, "max_bytes=10&offset="+from.String()) }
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
	onTrioOf02(t, func(t *testing.T, c *trio, version *atomic.Uint64) {
		a, b, late := c.peers[0], c.peers[1], c.peers[2]
		createBuckets(t, a.Node, "aaaa")
		source, fork := inBucketGroup(a.Node, "aaaa", 1), inGroup(a.Node, 2, "fork")
		c.move(source, a)
		c.move(fork, b)
		mustCreate(t, a.Node, creation(source, jsonType))
		appendRecords(t, a.Node, source, jsonType, 100, 100)
		mustForkAsRelease02(t, a.Node, fork, source)
		mustDelete(t, a.Node, source)
		page, err := late.Read(t.Context(), fork, store.ReadRequest{Max: 1000})
		if err != nil {
			t.Fatal(err)
		}
		defer page.Release()
		c.net.Cut(func(from, to string) bool { return from == b.id && to == late.id })
		version.Store(2)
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

// onTrioOf02 runs a test on a cluster with the feature version of 0.2, which the test may raise.
func onTrioOf02(t *testing.T, test func(t *testing.T, c *trio, version *atomic.Uint64)) {
	var version atomic.Uint64
	version.Store(1)
	onTrio(t, func(c *trio) {
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = version.Load }
	}, func(t *testing.T, c *trio) { test(t, c, &version) })
}

// mustForkAsRelease02 creates a fork at the tail of a source in another bucket. As in release 0.2,
// it gets no copy. The cluster must have that release's feature version.
func mustForkAsRelease02(t *testing.T, n *Node, name, source stream.Name) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("fork %s: %v", name, err)
		}
	}
	if name.Bucket() != stream.DefaultBucket {
		must(n.Buckets().Open(t.Context(), name))
	}
	create := forking(n, name, source, stream.CurrentTail, 0)
	create.Op, create.Fork.Inherits = stream.OpCreate, true
	inherited, err := n.writer.resolver.Resolve(t.Context(), create)
	must(err)
	defer n.memory.Release(inherited)
	r, err := n.proposer.Propose(t.Context(), n.groups.GroupOf(name), create)
	must(errors.Join(err, r.Err))
	f := r.Pending
	retain := &stream.Command{Op: stream.OpRetain, Name: source, ID: f.SourceID, Position: f.At, Ref: f.Ref}
	must(n.proposer.Do(t.Context(), n.groups.GroupOf(source), retain))
	must(n.proposer.Do(t.Context(), n.groups.GroupOf(name), &stream.Command{Op: stream.OpActivate, Name: name, Ref: f.Ref}))
}

func (c *trio) get(n *Node, name stream.Name, query string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	url := "http://node/v1/stream/" + string(name[len("v1/"):]) + "?" + query
	c.newHistory().transport(n).(inProcess).ServeHTTP(w, httptest.NewRequestWithContext(c.t.Context(), "GET", url, nil))
	return w
}

// inBucketGroup returns a name of a bucket that is in a group.
func inBucketGroup(n *Node, bucket string, group uint32) stream.Name {
	for i := 0; ; i++ {
		if name := stream.Name(fmt.Sprint(bucket, "/s", i)); n.groups.CurrentGroup(name) == group {
			return name
		}
	}
}

// The replica of the fork has no leader and missed the detachment. The node has no replica of the
// source, whose leader says that it is gone.
func TestHistoryDoesNotDenyADetachedForkWhoseSourceWasElsewhere(t *testing.T) {
	var version atomic.Uint64
	version.Store(1)
	onTrio(t, func(c *trio) {
		c.peers = append(c.peers, &peer{id: "d", disk: faultfs.New()})
		c.place = func(_ []string, group uint32) []string {
			if group == 2 {
				return []string{"a", "b", "c"}
			}
			return []string{"a", "b", "d"}
		}
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = version.Load }
	}, func(t *testing.T, c *trio) {
		a, late, d := c.peers[0], c.peers[2], c.peers[3]
		createBuckets(t, a.Node, "aaaa")
		source, fork := inBucketGroup(a.Node, "aaaa", 1), inGroup(a.Node, 2, "fork")
		for name, to := range map[stream.Name]*peer{source: d, fork: a} {
			for _, p := range c.peers {
				if g := p.group(name); p != to && g.Remote == nil && g.Engine.Leads() {
					if err := g.Raft.Transfer(t.Context(), to.id); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		c.ready()
		mustCreate(t, a.Node, creation(source, octets))
		mustAppend(t, a.Node, addition(source, octets, filler(0, 1000)))
		mustForkAsRelease02(t, a.Node, fork, source)
		mustDelete(t, a.Node, source)
		query := "max_bytes=10&offset=" + offset(a.Node, fork, 100).String()
		time.Sleep(time.Second)
		c.net.Cut(func(from, to string) bool { return (from == late.id || to == late.id) && from != d.id && to != d.id })
		version.Store(2)
		if err := a.Buckets().Delete(t.Context(), "aaaa"); err != nil {
			t.Fatal(err)
		}
		wantUnused(t, a.Node, "aaaa")
		if w := c.get(a.Node, fork, query); w.Code != http.StatusOK {
			t.Fatalf("the leader answers %d %s", w.Code, w.Body)
		}
		for i := range 4 {
			if w := c.get(late.Node, fork, query); w.Code != http.StatusOK && w.Code != http.StatusServiceUnavailable {
				t.Errorf("read %d of a fork that exists: %d %s", i, w.Code, w.Body)
			}
			time.Sleep(5 * time.Second)
		}
		c.net.Heal()
		c.ready()
	})
}

// root <- middle <- leaf. The node is current in the groups of root and leaf, and has missed the
// detachment of middle. Only the leaf's group is confirmed.
func TestAWriteDoesNotDenyAForkOfAForkThatWasDetached(t *testing.T) {
	for _, contentType := range []string{octets, jsonType} {
		t.Run(contentType, func(t *testing.T) {
			onTrioOf02(t, func(t *testing.T, c *trio, version *atomic.Uint64) {
				a, b, late := c.peers[0], c.peers[1], c.peers[2]
				createBuckets(t, a.Node, "aaaa")
				root, middle, leaf := inBucketGroup(a.Node, "aaaa", 1), inGroup(a.Node, 2, "middle"), inGroup(a.Node, 3, "leaf")
				c.move(root, a)
				c.move(middle, b)
				c.move(leaf, a)
				mustCreate(t, a.Node, creation(root, contentType))
				records := appendRecords(t, a.Node, root, contentType, 100, 100)
				mustForkAsRelease02(t, a.Node, middle, root)
				mustCreate(t, a.Node, forking(a.Node, leaf, middle, stream.CurrentTail, 0))
				mustDelete(t, a.Node, root)
				time.Sleep(time.Second)
				c.net.Cut(func(from, to string) bool { return from == b.id && to == late.id })
				version.Store(2)
				if err := a.Buckets().Delete(t.Context(), "aaaa"); err != nil {
					t.Fatal(err)
				}
				wantUnused(t, a.Node, "aaaa")
				info, err := a.Head(t.Context(), leaf)
				if err != nil {
					t.Fatal(err)
				}
				at := uint64(len(records[0]))
				for _, p := range []*peer{late, a} {
					check := func(what string, _ stream.Result, err error) {
						if err != nil && (p == a || !errors.Is(err, store.ErrUnavailable)) {
							t.Errorf("node %s, %s: %v (ErrNotFound: %v)", p.id, what, err, errors.Is(err, stream.ErrNotFound))
						}
					}
					if contentType == octets {
						r, err := p.Create(t.Context(), forking(a.Node, inGroup(a.Node, 3, "new"+p.id), leaf, at, 1))
						check("a fork with a sub-offset", r, err)
					}
					r, err := p.Change(t.Context(), &stream.Command{
						Op: stream.OpPublish, Name: leaf, ID: info.ID, Data: []byte("x"),
						Snapshot: &stream.Published{At: at, ContentType: octets, Size: 1},
					})
					check("a snapshot", r, err)
				}
				c.net.Heal()
				c.ready()
			})
		})
	}
}

// root <- middle <- leaf. During a response of the leaf, middle gets its own copy and root ends.
// The node's replicas know all of that. Then the group of the leaf, or of middle, loses its leader.
func TestAResponseOutlivesADetachedAncestorWithoutALeader(t *testing.T) {
	for _, leaderless := range []string{"leaf", "middle"} {
		t.Run(leaderless, func(t *testing.T) {
			var version atomic.Uint64
			version.Store(1)
			onTrio(t, func(c *trio) {
				c.tune = func(o *Options) { o.Cluster.FeatureVersion, o.PieceBytes = version.Load, 100 }
			}, func(t *testing.T, c *trio) {
				a, b, late := c.peers[0], c.peers[1], c.peers[2]
				createBuckets(t, a.Node, "aaaa")
				root := inBucketGroup(a.Node, "aaaa", 1)
				middle, leaf := inGroup(a.Node, 2, "middle"), inGroup(a.Node, 3, "leaf")
				c.move(root, a)
				c.move(middle, map[bool]*peer{true: b, false: a}[leaderless == "middle"])
				c.move(leaf, map[bool]*peer{true: b, false: a}[leaderless == "leaf"])
				mustCreate(t, a.Node, creation(root, octets))
				mustAppend(t, a.Node, addition(root, octets, filler(0, 1000)))
				mustForkAsRelease02(t, a.Node, middle, root)
				mustCreate(t, a.Node, forking(a.Node, leaf, middle, stream.CurrentTail, 0))
				mustDelete(t, a.Node, root)
				time.Sleep(time.Second)
				page, err := late.Read(t.Context(), leaf, store.ReadRequest{Max: 10000})
				if err != nil {
					t.Fatal(err)
				}
				defer page.Release()
				if err := page.Advance(t.Context()); err != nil {
					t.Fatal(err)
				}
				version.Store(2)
				if err := a.Buckets().Delete(t.Context(), "aaaa"); err != nil {
					t.Fatal(err)
				}
				wantUnused(t, a.Node, "aaaa")
				time.Sleep(time.Second)
				c.net.Cut(func(from, to string) bool { return from == b.id && to == late.id || from == late.id && to == b.id })
				began := time.Now()
				for err == nil {
					err = page.Advance(t.Context())
				}
				if err != io.EOF {
					t.Errorf("the response ends after %v with: %v", time.Since(began), err)
				}
				c.net.Heal()
				c.ready()
			})
		})
	}
}

// Responses in progress pin a chain of deleted forks, whose root is deleted or trimmed. If each
// level of a seek repeated the levels below it, the seek would take exponential time.
func TestASeekInADeletedChainOfForksEndsSoon(t *testing.T) {
	for op, want := range map[stream.Op]error{stream.OpDelete: stream.ErrNotFound, stream.OpTrim: stream.ErrTrimmed} {
		onTrio(t, withOneGroup, func(t *testing.T, c *trio) {
			const depth = 14
			n := c.peers[0].Node
			mustCreate(t, n, creation(numbered(0), jsonType))
			appendRecords(t, n, numbered(0), jsonType, 100, 100)
			var last *store.Page
			for i := 1; i <= depth; i++ {
				mustCreate(t, n, forking(n, numbered(i), numbered(i-1), stream.CurrentTail, 0))
				page, err := n.Read(t.Context(), numbered(i), store.ReadRequest{Max: 1000})
				if err != nil {
					t.Fatal(err)
				}
				defer page.Release()
				last = page
			}
			for i := 1; i <= depth; i++ {
				mustDelete(t, n, numbered(i))
			}
			time.Sleep(30 * time.Second)
			if op == stream.OpDelete {
				mustDelete(t, n, numbered(0))
			} else if _, err := n.Change(t.Context(), &stream.Command{
				Op: op, Name: numbered(0), ID: offset(n, numbered(0), 1).Incarnation, Position: last.Info.Tail, Automatic: true,
			}); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if _, err := n.Seek(t.Context(), &last.Info, stream.Seek{Number: 1}); time.Since(began) > 5*time.Second || !errors.Is(err, want) {
				t.Errorf("the seek returns %v after %v, want %v", err, time.Since(began), want)
			}
		})
	}
}
