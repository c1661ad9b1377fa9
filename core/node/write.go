package node

import (
	"context"
	"errors"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

var _ store.Writer = (*Node)(nil)

// Create implements store.Writer. A fork in the making that holds the name is
// driven to its end first, and then judged like any stream that exists.
func (n *Node) Create(ctx context.Context, c *stream.Command) (stream.Result, error) {
	size := int64(len(c.Data))
	if err := n.admit(size); err != nil {
		return stream.Result{}, err
	}
	defer n.arriving.Add(-size)
	c.Op = stream.OpCreate
	if c.Fork != nil {
		c.Fork.Inherits = c.Expiry == stream.Forever()
	}
	for tries := 1; ; tries++ {
		result, again, err := n.tryCreate(ctx, c)
		if !again && (!errors.Is(err, errSourceCut) || tries >= forkTries) {
			return result, err
		}
	}
}

// tryCreate proposes a create; again says that what was in its way is no more: a fork in the making, or
// the gate of a bucket.
func (n *Node) tryCreate(ctx context.Context, c *stream.Command) (r stream.Result, again bool, err error) {
	inherited, err := n.resolveFork(ctx, c)
	if err != nil {
		return r, false, err
	}
	defer n.arriving.Add(-inherited)
	g := n.group(c.Name)
	r, err = n.propose(ctx, g.id, c)
	switch {
	case err != nil:
		n.forks.wake(g)
		return r, false, unavailable(err)
	case errors.Is(r.Err, stream.ErrNoBucket):
		err = n.Buckets().Open(ctx, c.Name)
		return r, err == nil, err
	case r.Pending != nil:
		others := r.Err != nil || c.Fork.SourceID == 0
		r, err = n.completeFork(ctx, c.Name, r.Pending)
		if errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrNotFound) { // the latter if the reconciler got the refusal
			err = errSourceCut
		}
		return r, others && !errors.Is(err, store.ErrUnavailable), err
	case r.Err == nil:
		n.expiry.expect(c.Expiry, c.Now)
	}
	return r, false, r.Err
}

// Append implements store.Writer.
func (n *Node) Append(ctx context.Context, c *stream.Command) (stream.Result, error) {
	c.Op = stream.OpAppend
	if c.SeqSpan > 0 && n.clusterLevel() < 2 {
		return stream.Result{}, store.ErrNoSeqRange
	}
	return n.Change(ctx, c)
}

// Change implements store.Writer.
func (n *Node) Change(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if err := n.resolvePosition(ctx, c); err != nil {
		return stream.Result{}, err
	}
	size := int64(len(c.Data))
	if err := n.admit(size); err != nil {
		return stream.Result{}, err
	}
	defer n.arriving.Add(-size)
	c.Limits.Producers = n.options.MaxProducers
	return answer(n.propose(ctx, n.groupOf(c.Name), c))
}

// Delete implements store.Writer.
func (n *Node) Delete(ctx context.Context, name stream.Name) error {
	_, err := answer(n.propose(ctx, n.groupOf(name), &stream.Command{Op: stream.OpDelete, Name: name}))
	return err
}

// released follows the end of a stream: it may have been a fork with a reference
// to give back, and objects may have become garbage. It never waits.
func (n *Node) released(g *nodeGroup) {
	n.forks.wake(g)
	n.flusher.Kick()
}

// admit refuses data that the node has no memory for, and otherwise counts it as
// arriving: together with what rings hold it stays below the reject watermark. The caller
// takes the bytes out again when a ring counts them.
func (n *Node) admit(size int64) error {
	if err := n.reserveHot(size); err != nil {
		return unavailable(err)
	}
	return nil
}

func (n *Node) reserveHot(size int64) error {
	arriving := n.arriving.Add(size)
	if size == 0 {
		return nil
	}
	err := n.budget.Admit(arriving)
	if err != nil {
		n.arriving.Add(-size)
	}
	return err
}

// answer turns a proposal's two errors into the one of the port.
func answer(r stream.Result, err error) (stream.Result, error) {
	if err != nil {
		return r, unavailable(err)
	}
	return r, r.Err
}

// unavailable marks the errors after which a client should try again.
func unavailable(err error) error {
	for _, transient := range []error{
		group.ErrUnknownOutcome, cold.ErrOverBudget, group.ErrOverloaded, group.ErrNoSpace, group.ErrNoLeader,
		group.ErrShutdown, objstore.ErrUnavailable,
	} {
		if errors.Is(err, transient) {
			return &refusal{reason: transient, cause: err}
		}
	}
	return err
}

// refusal is a store.ErrUnavailable. Its text is for clients: it has the reason, and
// none of the files and addresses that the cause may name.
type refusal struct{ reason, cause error }

func (r *refusal) Error() string   { return store.ErrUnavailable.Error() + ": " + r.reason.Error() }
func (r *refusal) Unwrap() []error { return []error{store.ErrUnavailable, r.cause} }
