package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
)

// interrupted is an engine that fails one kind of command once, before it is carried
// out or after.
type interrupted struct {
	group.Engine
	*interruption
	fired atomic.Bool
}

// interruption is what befalls the engines of a node.
type interruption struct {
	op    stream.Op
	after bool
	err   error // errInterrupted if it is nil
	armed atomic.Bool
	hold  atomic.Bool // the command fails every time
}

// openInterrupted opens a node on which that will happen, once it is armed.
func openInterrupted(t *testing.T, i *interruption) *Node {
	t.Helper()
	o := small(t, faultfs.New(), RaftWAL)
	o.wrapEngine = func(e group.Engine) group.Engine { return &interrupted{Engine: e, interruption: i} }
	return open(t, o)
}

var errInterrupted = fmt.Errorf("%w: the test says so", group.ErrUnknownOutcome)

func (e *interrupted) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if c.Op != e.op || !e.armed.Load() || e.fired.Swap(true) && !e.hold.Load() {
		return e.Engine.Propose(ctx, c)
	}
	if e.after {
		if r, err := e.Engine.Propose(ctx, c); err != nil {
			return r, err
		}
	}
	return stream.Result{}, cmp.Or(e.err, errInterrupted)
}

// sagaSteps are the commands of a fork's life, in both of its groups.
var sagaSteps = []stream.Op{
	stream.OpCreate, stream.OpRetain, stream.OpActivate, stream.OpDelete, stream.OpRelease, stream.OpSettle,
}

// A fork is interrupted at each of its steps, with the step done or not. The
// client gets a retryable error at most, its retry succeeds, the background work
// ends what was left, and nothing leaks.
func TestInterruptedForks(t *testing.T) {
	for _, op := range sagaSteps {
		for _, after := range []bool{false, true} {
			t.Run(fmt.Sprintf("op %d, done %v", op, after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { interrupt(t, op, after) })
			})
		}
	}
}

func interrupt(t *testing.T, op stream.Op, after bool) {
	i := &interruption{op: op, after: after}
	n := openInterrupted(t, i)
	source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
	mustCreate(t, n, creation(source, octets))
	mustAppend(t, n, addition(source, octets, []byte("0123456789")))
	settled()
	i.armed.Store(true)
	// The client tries until it gets an answer.
	for range 2 {
		_, err := n.Create(t.Context(), forking(n, fork, source, 4, 0))
		if err == nil {
			break
		}
		if !errors.Is(err, store.ErrUnavailable) {
			t.Fatalf("create: %v", err)
		}
	}
	mustAppend(t, n, addition(fork, octets, []byte("abc")))
	wantContent(t, n, fork, "0123abc")
	_ = n.Delete(t.Context(), source)
	settled()
	if _, err := n.Head(t.Context(), source); !errors.Is(err, stream.ErrGone) {
		if err := n.Delete(t.Context(), source); err != nil {
			t.Errorf("delete the source again: %v", err)
		}
	}
	wantContent(t, n, fork, "0123abc")
	_ = n.Delete(t.Context(), fork)
	_ = n.Delete(t.Context(), fork)
	wantEmpty(t, n)
	closeNode(t, n)
}

// A client that never comes back leaves a fork in the making; the fork reconciler makes
// it whole without it.
func TestTheSettlerMakesAForkWhole(t *testing.T) {
	for _, op := range sagaSteps[:3] {
		synctest.Test(t, func(t *testing.T) {
			i := &interruption{op: op, after: true}
			n := openInterrupted(t, i)
			source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
			mustCreate(t, n, creation(source, octets))
			mustAppend(t, n, addition(source, octets, []byte("0123456789")))
			settled()
			i.armed.Store(true)
			if _, err := n.Create(t.Context(), forking(n, fork, source, 4, 0)); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("op %d: create: %v", op, err)
			}
			settled()
			wantContent(t, n, fork, "0123")
			mustDelete(t, n, fork)
			mustDelete(t, n, source)
			wantEmpty(t, n)
			closeNode(t, n)
		})
	}
}

// A source that is deleted while a fork of it is in the making refuses, and the
// fork is taken back.
func TestASourceThatIsGoneRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &interruption{op: stream.OpRetain}
		n := openInterrupted(t, i)
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		settled()
		i.armed.Store(true)
		if _, err := n.Create(t.Context(), forking(n, fork, source, 0, 0)); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("create: %v", err)
		}
		mustDelete(t, n, source)
		settled()
		if _, err := n.Create(t.Context(), forking(n, fork, source, 0, 0)); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("create from a deleted source: %v", err)
		}
		mustCreate(t, n, creation(fork, octets))
		mustDelete(t, n, fork)
		wantEmpty(t, n)
		closeNode(t, n)
	})
}

// meddling carries out something else once, right before a kind of command or right after it.
type meddling struct {
	op        stream.Op
	after     bool
	meanwhile atomic.Pointer[func()]
}

func (m *meddling) arm(meanwhile func()) { m.meanwhile.Store(&meanwhile) }

func (m *meddling) between(e group.Engine) group.Engine { return meddled{e, m} }

type meddled struct {
	group.Engine
	*meddling
}

func (e meddled) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if c.Op == e.op {
		if meanwhile := e.meanwhile.Swap(nil); meanwhile != nil && e.after {
			defer (*meanwhile)()
		} else if meanwhile != nil {
			(*meanwhile)()
		}
	}
	return e.Engine.Propose(ctx, c)
}

// Requests that find a fork's name taken do not look at the source. If the name is free when their
// commands arrive, each leaves a pending fork that inherits nothing. A late driver of one must not
// activate the next.
func TestALateDriverActivatesNoOtherFork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, m := small(t, faultfs.New(), RaftWAL), &meddling{op: stream.OpActivate}
		o.wrapEngine = m.between
		n := open(t, o)
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		mustAppend(t, n, addition(source, octets, []byte("0123456789")))
		request := func() *stream.Command { return forking(n, fork, source, stream.CurrentTail, 0) }
		mustCreate(t, n, request())
		first, second := request(), request()
		for _, c := range []*stream.Command{first, second} {
			c.Op = stream.OpCreate
			if _, err := n.writer.resolver.Resolve(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		mustDelete(t, n, fork)
		begin := func(c *stream.Command) {
			if r, err := n.proposer.Propose(t.Context(), n.groups.GroupOf(fork), c); err != nil || !r.Created {
				t.Errorf("begin a fork: %+v, %v", r, err)
			}
		}
		begin(first)
		settled() // the background work abandons it
		m.arm(func() { begin(second) })
		if _, err := n.writer.forks.Drive(t.Context(), fork, first.Fork); err == nil {
			t.Error("the abandoned fork was completed")
		}
		if _, err := n.Create(t.Context(), request()); err != nil {
			t.Errorf("create: %v", err)
		}
		if got, err := readAll(t.Context(), n, fork, 100); err != nil || string(got) != "0123456789" {
			t.Errorf("the fork has %q, %v", got, err)
		}
		closeNode(t, n)
	})
}

// Others may complete a fork and write to it before its creator gets the response. With their
// offset and ETag, the creator would skip their messages, and pass a condition without having seen
// them.
func TestTheResponseDescribesAForkAsItWasCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, m := small(t, faultfs.New(), RaftWAL), &meddling{op: stream.OpActivate}
		o.wrapEngine = m.between
		n := open(t, o)
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, jsonType))
		c := forking(n, fork, source, 0, 0)
		c.ContentType, c.Data = jsonType, []byte("1,\n")
		m.arm(func() {
			activate := &stream.Command{Op: stream.OpActivate, Name: fork, Ref: c.Fork.Ref}
			err := n.proposer.Do(t.Context(), n.groups.GroupOf(fork), activate)
			if _, failed := n.Append(t.Context(), addition(fork, jsonType, []byte("2,\n"))); err != nil || failed != nil {
				t.Error(err, failed)
			}
		})
		r, err := n.Create(t.Context(), c)
		if err != nil || !r.Created || r.Next.Position != 3 || r.Info.Records != 1 {
			t.Errorf("got %+v with %+v, %v; want a fork with one message", r, r.Info, err)
		}
		closeNode(t, n)
	})
}

// A source that is cut while a fork of it is in the making refuses the fork, which then begins with
// what the source has left.
func TestASourceThatIsCutMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n *Node
		var source stream.Name
		m := &meddling{op: stream.OpRetain}
		m.arm(func() {
			if err := errors.Join(publish(t.Context(), n, source, 8, "state"), trim(t.Context(), n, source, 8)); err != nil {
				t.Error(err)
			}
		})
		o := small(t, faultfs.New(), RaftWAL)
		o.wrapEngine = m.between
		n = open(t, o)
		source = inGroup(n, 0, "source")
		fork := inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		mustAppend(t, n, addition(source, octets, []byte("01234567")))
		mustAppend(t, n, addition(source, octets, []byte("89")))
		settled()
		mustFork(t, n, forking(n, fork, source, 10, 0))
		if got := messages(t, n, fork, 8); !slices.Equal(got, []string{"89"}) {
			t.Errorf("the fork has %q", got)
		}
		if got := messages(t, n, fork.Snapshot(), 0); !slices.Equal(got, []string{"state"}) {
			t.Errorf("the fork's snapshot is %q", got)
		}
		closeNode(t, n)
	})
}

// obstructed is an engine on which a fork's source is always found trimmed. The last permitted
// attempt to create the fork meets a creation fence instead.
type obstructed struct {
	group.Engine
	attempts *atomic.Int64
}

func (e obstructed) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	switch {
	case c.Op == stream.OpCreate && c.Fork != nil && e.attempts.Add(1) == forkTries:
		return stream.Result{Err: stream.ErrNoBucket}, nil
	case c.Op == stream.OpRetain && e.attempts.Load() < 3*forkTries:
		// The bound makes unlimited retries fail the test instead of hanging it.
		return stream.Result{Err: stream.ErrTrimmed}, nil
	}
	return e.Engine.Propose(ctx, c)
}

// An attempt that removes an obstacle is always repeated. The limit on retries must still apply if
// it was the last one.
func TestForkRetriesEndAfterAnotherObstacle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		o := small(t, faultfs.New(), RaftWAL)
		o.wrapEngine = func(e group.Engine) group.Engine { return obstructed{e, &attempts} }
		n := open(t, o)
		createBuckets(t, n, "aaaa")
		mustCreate(t, n, creation("aaaa/source", octets))
		_, err := n.Create(t.Context(), forking(n, "aaaa/fork", "aaaa/source", 0, 0))
		if got := attempts.Load(); !errors.Is(err, store.ErrUnavailable) || got != forkTries+1 {
			t.Errorf("got %v after %d attempts, want ErrUnavailable after %d", err, got, forkTries+1)
		}
		closeNode(t, n)
	})
}

// A plain create that meets a fork in the making waits for its end, and is told
// that the stream exists with another configuration.
func TestACreateMeetsAForkInTheMaking(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		settled()
		c := forking(n, fork, source, 0, 0)
		c.Op = stream.OpCreate
		if _, err := n.writer.resolver.Resolve(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		if r, err := n.proposer.Propose(t.Context(), n.groups.GroupOf(fork), c); err != nil || r.Pending == nil {
			t.Fatalf("begin a fork: %+v, %v", r, err)
		}
		if _, err := n.Create(t.Context(), creation(fork, octets)); !errors.Is(err, stream.ErrExists) {
			t.Errorf("create: %v", err)
		}
		wantContent(t, n, fork, "")
	})
}

// Forks of forks read through the whole chain, whatever is deleted, and take it
// with them when the last of them goes.
func TestChains(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		want := ""
		var names []stream.Name
		for i := range 8 {
			name := inGroup(n, uint32(i%4), fmt.Sprintf("link-%d-", i))
			if i == 0 {
				mustCreate(t, n, creation(name, octets))
			} else {
				at := len(want) * 3 / 4
				mustCreate(t, n, forking(n, name, names[i-1], uint64(at), 0))
				want = want[:at]
			}
			data := filler(i, 9000)
			mustAppend(t, n, addition(name, octets, data))
			want += string(data)
			names = append(names, name)
			wantContent(t, n, name, want)
		}
		for _, name := range names[:7] {
			mustDelete(t, n, name)
		}
		settled()
		wantContent(t, n, names[7], want)
		if _, err := n.Create(t.Context(), creation(names[3], octets)); !errors.Is(err, stream.ErrExists) {
			t.Errorf("create over a hidden stream: %v", err)
		}
		mustDelete(t, n, names[7])
		wantEmpty(t, n)
	})
}

// A fork that expired gives its reference back also when its name is taken anew
// before it was reclaimed.
func TestAnExpiredForkThatIsReplaced(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		mustCreate(t, n, creation(source, octets))
		c := forking(n, fork, source, 0, 0)
		c.Expiry = stream.Expiry{ExpiresAt: n.proposer.now() + 5000}
		mustCreate(t, n, c)
		mustDelete(t, n, source)
		settled()
		later := &stream.Command{Op: stream.OpCreate, Name: fork, Expiry: stream.Forever(), Now: n.proposer.now() + 10_000}
		if r, err := n.group(fork).Engine.Propose(t.Context(), later); err != nil || !r.Created {
			t.Fatalf("create anew: %+v, %v", r, err)
		}
		settled()
		if _, err := n.Head(t.Context(), source); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("the source is still held: %v", err)
		}
		mustDelete(t, n, fork)
		wantEmpty(t, n)
	})
}
