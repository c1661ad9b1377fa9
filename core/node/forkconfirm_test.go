package node

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/fork"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// confirming calls a hook in each confirmation, which fails with the hook's error.
type confirming struct {
	group.Engine
	hook    *atomic.Pointer[func() error]
	deposed *atomic.Bool
}

func (e confirming) Leads() bool { return !e.deposed.Load() && e.Engine.Leads() }

func (e confirming) Confirm(ctx context.Context) error {
	if hook := e.hook.Load(); hook != nil {
		if err := (*hook)(); err != nil {
			return err
		}
	}
	return e.Engine.Confirm(ctx)
}

// withResolvedFork runs a test with the command for a fork, which has not been proposed yet.
func withResolvedFork(t *testing.T, test func(t *testing.T, n *Node, c *stream.Command, onConfirm func(func() error))) {
	synctest.Test(t, func(t *testing.T) {
		var hook atomic.Pointer[func() error]
		o := small(t, faultfs.New(), RaftWAL)
		o.wrapEngine = func(e group.Engine) group.Engine { return confirming{e, &hook, new(atomic.Bool)} }
		n := open(t, o)
		source := inGroup(n, 0, "source")
		mustCreate(t, n, creation(source, octets))
		mustAppend(t, n, addition(source, octets, []byte("0123456789")))
		c := forking(n, inGroup(n, 1, "fork"), source, stream.CurrentTail, 0)
		c.Op = stream.OpCreate
		if _, err := n.writer.resolver.Resolve(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		test(t, n, c, func(f func() error) { hook.Store(&f) })
		hook.Store(nil)
		closeNode(t, n)
	})
}

// A replica that has not applied the creation would otherwise activate the fork without a
// reference.
func TestACreatorConfirmsAForkThatItsReplicaLacks(t *testing.T) {
	withResolvedFork(t, func(t *testing.T, n *Node, c *stream.Command, onConfirm func(func() error)) {
		onConfirm(func() error { // the replica catches up
			onConfirm(func() error { return nil })
			return n.proposer.Do(t.Context(), n.groups.GroupOf(c.Name), c)
		})
		if _, err := n.forks.CompleteCreated(t.Context(), c.Name, c.Fork); err != nil {
			t.Fatal(err)
		}
		mustDelete(t, n, c.Fork.Source)
		if got, err := readAll(t.Context(), n, c.Name, 100); err != nil || string(got) != "0123456789" {
			t.Errorf("the fork has %q, %v", got, err)
		}
	})
}

// A deposed leader may have a fork as pending long after its reference was released.
func TestOnlyItsCreatorDrivesAForkUnconfirmed(t *testing.T) {
	withResolvedFork(t, func(t *testing.T, n *Node, c *stream.Command, onConfirm func(func() error)) {
		if err := n.proposer.Do(t.Context(), n.groups.GroupOf(c.Name), c); err != nil {
			t.Fatal(err)
		}
		deposed := errors.New("deposed")
		onConfirm(func() error { return deposed })
		if _, err := n.forks.Complete(t.Context(), c.Name, c.Fork); !errors.Is(err, deposed) {
			t.Errorf("another request: %v", err)
		}
		if _, err := n.forks.Drive(t.Context(), c.Name, c.Fork); !errors.Is(err, deposed) {
			t.Errorf("the background work: %v", err)
		}
		if _, err := n.forks.CompleteCreated(t.Context(), c.Name, c.Fork); err != nil {
			t.Errorf("the creator: %v", err)
		}
	})
}

// The new leader may have removed the fork, and then nobody would release the reference.
func TestADeposedCreatorTakesNoReference(t *testing.T) {
	withResolvedFork(t, func(t *testing.T, n *Node, c *stream.Command, onConfirm func(func() error)) {
		id := n.groups.GroupOf(c.Name)
		if err := n.proposer.Do(t.Context(), id, c); err != nil {
			t.Fatal(err)
		}
		deposed := errors.New("deposed")
		onConfirm(func() error { return deposed })
		n.groups.Get(id).Engine.(confirming).deposed.Store(true)
		if _, err := n.forks.CompleteCreated(t.Context(), c.Name, c.Fork); !errors.Is(err, deposed) {
			t.Errorf("the creator: %v", err)
		}
		onConfirm(func() error { return nil })
		mustDelete(t, n, c.Fork.Source)
		if _, err := n.Head(t.Context(), c.Fork.Source); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("the deleted source: %v", err)
		}
	})
}

// hookedHeads calls a hook after each Head.
type hookedHeads struct {
	fork.Streams
	after func(ctx context.Context, name stream.Name)
}

func (s hookedHeads) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	defer s.after(ctx, name)
	return s.Streams.Head(ctx, name)
}

func TestAForkIsRefusedOnlyByAReadAfterThatOfItsName(t *testing.T) {
	withResolvedFork(t, func(t *testing.T, n *Node, c *stream.Command, _ func(func() error)) {
		source, r := inGroup(n, 0, "late"), n.writer.resolver
		r.Streams = hookedHeads{r.Streams, func(_ context.Context, name stream.Name) {
			if name == c.Name {
				synctest.Wait() // the first read of the source finds none
				mustCreate(t, n, creation(source, octets))
			}
		}}
		c.Fork.Source = source
		if _, err := r.Resolve(t.Context(), c); err != nil {
			t.Error(err)
		}
	})
}

func TestATakenNameDoesNotWaitForTheSource(t *testing.T) {
	withResolvedFork(t, func(t *testing.T, n *Node, c *stream.Command, _ func(func() error)) {
		mustCreate(t, n, creation(c.Name, octets))
		source, r := c.Fork.Source, n.writer.resolver
		r.Streams = hookedHeads{r.Streams, func(ctx context.Context, name stream.Name) {
			if name == source {
				<-ctx.Done()
			}
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := r.Resolve(ctx, c); err != nil || ctx.Err() != nil {
			t.Error(err, ctx.Err())
		}
	})
}
