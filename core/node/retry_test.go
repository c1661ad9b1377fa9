package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/cold/manifest"
	"ursula/core/node/buckets"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// duringFailover calls request on both followers of a stream's group when they cannot reach the
// leader, and then stops the leader. One of the two requests is retried on the node that has won
// the election.
func (c *trio) duringFailover(name stream.Name, request func(p *peer)) {
	leader, followers := c.leads(name)
	c.calls.Serve(leader.id, nil)
	var requests sync.WaitGroup
	for _, p := range followers {
		requests.Go(func() { request(p) })
	}
	time.Sleep(50 * time.Millisecond)
	c.stop(leader)
	requests.Wait()
	c.start(leader)
	c.ready()
}

// createDocs creates the bucket docs with the stream docs/a, and waits until all nodes know its
// settings.
func (c *trio) createDocs(s namespace.Settings) {
	c.t.Helper()
	if err := c.peers[0].Buckets().Create(c.t.Context(), "docs", s); err != nil {
		c.t.Fatal(err)
	}
	mustCreate(c.t, c.peers[0].Node, creation("docs/a", octets))
	time.Sleep(2 * metadataWait)
}

func wantTTL(t *testing.T, n *Node, name stream.Name, ttl int64) {
	t.Helper()
	if r, err := n.Create(t.Context(), creation(name, octets)); err != nil || r.Info.Expiry.TTL != ttl {
		t.Errorf("%s: %+v, %v; want a TTL of %d", name, r.Info, err, ttl)
	}
}

func TestAFailoverKeepsTheBucketsTTL(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		c.createDocs(namespace.Settings{TTL: 3600})
		c.duringFailover("docs/a", func(p *peer) {
			wantTTL(t, p.Node, stream.Name("docs/a/"+p.id), 3600) // in the group of docs/a
		})
	})
}

func TestAFailoverKeepsTheBucketsLimits(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		c.createDocs(namespace.Settings{MaxBytes: 100})
		time.Sleep(2 * buckets.CountEvery)
		c.duringFailover("docs/a", func(p *peer) {
			if _, err := p.Append(t.Context(), addition("docs/a", octets, make([]byte, 101))); !errors.Is(err, stream.ErrBucketFull) {
				t.Errorf("through node %s: %v", p.id, err)
			}
		})
	})
}

// The creation fence is lifted once, so a later leader does not learn of the bucket that way.
func TestALeaderThatHasNotHeardOfABucketAppliesItsTTL(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		c.createDocs(namespace.Settings{TTL: 3600})
		leader, _ := c.leads("docs/a")
		leader.policy.Adopt()
		wantTTL(t, leader.Node, "docs/a/b", 3600)
	})
}

// interceptor runs in place of each call that carries a command to another node.
type interceptor func(m rpc.Method, payload []byte, call func() ([]byte, error)) ([]byte, error)

type interceptedCalls struct {
	rpc.Caller
	intercept interceptor
}

func (c interceptedCalls) CallUntil(ctx context.Context, u rpc.Until, to string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	return c.intercept(m, bytes.Join(payload, nil), func() ([]byte, error) { return c.Caller.CallUntil(ctx, u, to, m, payload...) })
}

func withInterceptor(i interceptor) func(*trio) {
	return func(c *trio) { c.tune = func(o *Options) { o.Cluster.Calls = interceptedCalls{o.Cluster.Calls, i} } }
}

// An append is stored, and its answer is lost. The retry follows a split, and meets a newer epoch
// there.
func TestAnOutcomeStaysUnknownAcrossASplit(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		var lost atomic.Bool
		var meanwhile func()
		onTrio(t, withInterceptor(func(m rpc.Method, payload []byte, call func() ([]byte, error)) ([]byte, error) {
			answer, err := call()
			if m != rpc.Propose || !bytes.Contains(payload, []byte("stored;")) || lost.Swap(true) {
				return answer, err
			}
			meanwhile()
			return nil, io.EOF
		}), func(t *testing.T, c *trio) {
			name := inGroup(c.peers[0].Node, 1, "a")
			mustCreate(t, c.peers[0].Node, creation(name, octets))
			leader, followers := c.leads(name)
			first, second := addition(name, octets, []byte("stored;")), addition(name, octets, []byte("second;"))
			first.Producer = stream.Producer{ID: "p"}
			var want error
			if fenced {
				second.Producer, want = stream.Producer{ID: "p", Epoch: 1}, store.ErrUnavailable
			}
			meanwhile = func() {
				c.split(1, true)
				mustAppend(t, leader.Node, second)
			}
			if _, err := followers[0].Append(t.Context(), first); !errors.Is(err, want) || errors.Is(err, stream.ErrStaleEpoch) {
				t.Errorf("fenced %v: %v, want %v", fenced, err, want)
			}
			wantContent(t, leader.Node, name, "stored;second;")
		})
	}
}

// The leader completes a fork while its creator cannot reach it, and a client deletes the fork.
func TestARequestCreatesAForkOnce(t *testing.T) {
	var cut atomic.Bool
	onTrio(t, withInterceptor(func(m rpc.Method, _ []byte, call func() ([]byte, error)) ([]byte, error) {
		if m == rpc.Drive && cut.Load() {
			return nil, rpc.ErrUnreachable
		}
		return call()
	}), func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		source, name := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		leader, followers := c.leads(name)
		cut.Store(true)
		outcome := createAsync(t, followers[0].Node, forking(n, name, source, stream.CurrentTail, 0))
		time.Sleep(3 * time.Second)
		mustDelete(t, leader.Node, name)
		cut.Store(false)
		wantNoFork(t, leader.Node, name, <-outcome)
	})
}

func createAsync(t *testing.T, n *Node, c *stream.Command) <-chan error {
	outcome := make(chan error, 1)
	go func() {
		_, err := n.Create(t.Context(), c)
		outcome <- err
	}()
	return outcome
}

// wantNoFork checks that the creator of a fork that was visible and is deleted has got no definite
// answer.
func wantNoFork(t *testing.T, n *Node, name stream.Name, outcome error) {
	t.Helper()
	if !errors.Is(outcome, store.ErrUnavailable) {
		t.Errorf("the creation: %v", outcome)
	}
	if info, err := n.Head(t.Context(), name); !errors.Is(err, stream.ErrNotFound) {
		t.Errorf("the deleted fork: %+v, %v", info, err)
	}
}

// withLateRetain runs a test while the OpRetain of a fork's creator is delayed, and another node
// leads the fork's group. deliver lets the command arrive, and returns the creator's outcome. If
// dies is set, the creator then has no further effect.
func withLateRetain(t *testing.T, dies bool, test func(t *testing.T, n *Node, source, name stream.Name, deliver func() error)) {
	var armed, dead atomic.Bool
	var delivery chan struct{}
	onTrio(t, withInterceptor(func(m rpc.Method, payload []byte, call func() ([]byte, error)) ([]byte, error) {
		if dead.Load() { // the other node leads both groups, and forwards nothing
			return nil, io.EOF
		}
		if c, err := stream.DecodeCommand(payload[4:]); err != nil || c.Op != stream.OpRetain || !armed.Swap(false) {
			return call()
		}
		<-delivery
		answer, err := call()
		if dead.Store(dies); dies {
			return nil, io.EOF
		}
		return answer, err
	}), func(t *testing.T, c *trio) {
		creator, other := c.peers[0], c.peers[1]
		source, name := inGroup(other.Node, 0, "source"), inGroup(other.Node, 1, "fork")
		mustCreate(t, other.Node, creation(source, octets))
		c.move(source, other)
		c.move(name, creator)
		delivery = make(chan struct{})
		armed.Store(true)
		outcome := createAsync(t, creator.Node, forking(other.Node, name, source, stream.CurrentTail, 0))
		settled()
		c.move(name, other)
		settled()
		mustDelete(t, other.Node, name) // the new leader has completed it
		settled()
		test(t, other.Node, source, name, func() error {
			close(delivery)
			return <-outcome
		})
	})
}

// The source's refusal concerns a fork that has long been completed, and is no reason to create it
// from the new source.
func TestALateRefusalDoesNotRepeatAFork(t *testing.T) {
	withLateRetain(t, false, func(t *testing.T, n *Node, source, name stream.Name, deliver func() error) {
		mustDelete(t, n, source)
		mustCreate(t, n, creation(source, octets))
		wantNoFork(t, n, name, deliver())
	})
}

func TestALateRetainDoesNotKeepTheSource(t *testing.T) {
	withLateRetain(t, true, func(t *testing.T, n *Node, source, name stream.Name, deliver func() error) {
		wantNoFork(t, n, name, deliver())
		mustDelete(t, n, source)
		settled()
		if _, err := n.Head(t.Context(), source); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("the deleted source: %v", err)
		}
	})
}

func TestAStandaloneNodeAppliesSettingsWhoseOutcomeWasUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &interruption{op: stream.OpMetadata, after: true}
		n := openInterrupted(t, i)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{PublicRead: true}); err != nil {
			t.Fatal(err)
		}
		settled()
		i.armed.Store(true)
		if _, err := n.Buckets().Configure(t.Context(), "docs", []byte(`{"public_read":false}`)); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("the change: %v", err)
		}
		settled()
		if n.policy.IsPublic("docs") {
			t.Error("the bucket is still public")
		}
		closeNode(t, n)
	})
}

// overtaken is an engine on which a deletion gets ahead of the next creation, once it is armed.
type overtaken struct {
	group.Engine
	armed *atomic.Bool
}

func (e overtaken) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if c.Op == stream.OpCreate && e.armed.Swap(false) {
		if r, err := e.Engine.Propose(ctx, &stream.Command{Op: stream.OpDelete, Name: c.Name, Now: c.Now}); err != nil {
			return r, err
		}
	}
	return e.Engine.Propose(ctx, c)
}

func TestAStreamDoesNotInheritTheExpiryOfOneThatIsBeingDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		o := small(t, faultfs.New(), Memory)
		o.wrapEngine = func(e group.Engine) group.Engine { return overtaken{e, &armed} }
		n := open(t, o)
		if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{TTL: 3600}); err != nil {
			t.Fatal(err)
		}
		old := creation("docs/a", octets)
		old.Expiry.TTL = 60
		mustCreate(t, n, old)
		wantTTL(t, n, "docs/a", 60)
		armed.Store(true)
		wantTTL(t, n, "docs/a", 3600)
		closeNode(t, n)
	})
}

func TestReadersOfTheObjectStoreHearOfATrimWhoseOutcomeWasUnknown(t *testing.T) {
	var objects shared
	var nodes map[string]*atomic.Pointer[Node]
	i := &interruption{op: stream.OpTrim, after: true}
	onTrio(t, func(c *trio) {
		objects, nodes = c.inOneBucket()
		tune := c.tune
		c.tune = func(o *Options) {
			tune(o)
			o.CheckpointEvery = 5 * time.Minute
			o.wrapEngine = func(e group.Engine) group.Engine { return &interrupted{Engine: e, interruption: i} }
		}
	}, func(t *testing.T, c *trio) {
		for _, p := range c.peers {
			nodes[p.id].Store(p.Node)
		}
		const name = stream.Name("v1/doc")
		leader, _ := c.leads(name)
		mustCreate(t, leader.Node, creation(name, octets))
		mustAppend(t, leader.Node, addition(name, octets, []byte("secret")))
		time.Sleep(6 * time.Minute) // a checkpoint has it
		i.armed.Store(true)
		if err := cmp.Or(publish(t.Context(), leader.Node, name, 6, "state"), trim(t.Context(), leader.Node, name, 6)); !errors.Is(err, group.ErrUnknownOutcome) {
			t.Errorf("the trim: %v", err)
		}
		time.Sleep(manifest.HeartbeatEvery + time.Second)
		h, _ := heartbeatIn(t, objects)
		if listed := h.Groups[leader.groups.GroupOf(name)].Ended; len(listed) != 1 {
			t.Errorf("the heartbeat lists %+v", listed)
		}
	})
}
