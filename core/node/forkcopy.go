package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/cold"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

const (
	copyChunk = 1 << 20 // bytes of one OpCopy, unless a single record is larger
	// copyTurn is how long a driver copies before it yields to other forks and to the reconciler.
	copyTurn = 250 * time.Millisecond
	// copyTimeout bounds a turn that waits for the object store, and a request that waits for a copy.
	// It is below the idle timeout of common load balancers.
	copyTimeout = 25 * time.Second
	copyPoll    = 20 * time.Millisecond
)

var errCopying = fmt.Errorf("%w: the fork is still copying its source from another bucket; repeat the request", store.ErrUnavailable)

// forkCopier gives a fork its own copy of a source in another bucket (package stream, forkcopy.go).
// It runs where the fork's group is led, and keeps no state between turns.
type forkCopier struct {
	group *nodeGroup
	name  stream.Name
	fork  *stream.Fork
}

// turn copies for a while, and detaches the fork if the copy is complete. Otherwise it returns
// stream.ErrPending. A pending fork is abandoned if its bucket is full.
func (c forkCopier) turn(ctx context.Context) (stream.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	progress, needed := c.progress()
	for end := time.Now().Add(copyTurn); needed && progress.From < progress.To; progress, needed = c.progress() {
		if time.Now().After(end) {
			return stream.Result{}, stream.ErrPending
		}
		if err := c.copyNext(ctx, progress); err != nil {
			if _, needed = c.progress(); needed {
				return stream.Result{}, c.failed(ctx, err)
			}
		}
	}
	if needed && !progress.Pending {
		if err := c.awaitCheckpoint(ctx); err != nil {
			return stream.Result{}, err
		}
	}
	return c.detach(ctx)
}

func (c forkCopier) progress() (progress stream.Copying, needed bool) {
	c.group.engine.Replica().View(func(m *stream.Machine) { progress, needed = m.Copying(c.name, c.fork.Ref) })
	return progress, needed
}

// copyNext copies one chunk. It pauses instead if memory is scarce, so that a copy never causes appends to be refused.
func (c forkCopier) copyNext(ctx context.Context, progress stream.Copying) error {
	n := c.group.node
	if marks := n.budget.Watermarks(); n.budget.Hot()+n.arriving.Load() > (marks.Evict+marks.Reject)/2 {
		return pause(ctx, copyPoll)
	}
	pages := n.pages(planner{node: n})
	pages.Records = !progress.JSON
	chunk := stream.Chunk{Copying: progress}
	for !chunk.Full(copyChunk) {
		piece, err := pages.Piece(ctx, page.Range{Name: c.fork.Source, ID: c.fork.SourceID, From: chunk.End(), To: progress.To})
		if err != nil {
			return err
		}
		chunk.Add(piece.Parts, piece.Ends)
		piece.Release()
	}
	command := chunk.Command(c.name, c.fork.Ref)
	size := int64(len(command.Data))
	if err := n.reserveHot(size); errors.Is(err, cold.ErrOverBudget) {
		return pause(ctx, copyTurn)
	}
	defer n.arriving.Add(-size)
	return c.group.carryOut(ctx, command)
}

// failed returns the outcome of a turn that could not copy a chunk. A pending fork is abandoned
// unless the error is transient.
func (c forkCopier) failed(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		return errCopying
	}
	if cause = unavailable(cause); errors.Is(cause, store.ErrUnavailable) || errors.Is(cause, stream.ErrMoved) {
		return cause
	}
	if err := c.group.carryOut(ctx, &stream.Command{Op: stream.OpAbandon, Name: c.name, Ref: c.fork.Ref}); err != nil {
		return unavailable(err)
	}
	return fmt.Errorf("copy the source of a fork: %w", cause)
}

// awaitCheckpoint returns once the object store has the complete copy. Until then a restore needs
// the old source for a fork that clients already use.
func (c forkCopier) awaitCheckpoint(ctx context.Context) error {
	g := c.group
	if g.node.roots == nil {
		return nil
	}
	for index := (coldGroup{g}).Applied(); ; {
		if stored := g.engine.Replica().Stored(); stored.Oldest == 0 || stored.Index >= index {
			return nil
		}
		if !g.urgent.Swap(true) {
			g.node.flusher.Kick()
		}
		if !g.engine.Leads() || pause(ctx, copyPoll) != nil {
			return errCopying
		}
	}
}

// detach ends the copy. It releases the old source itself, so that the owner is free when the fork's
// creator gets its response, and because a late driver may have retained it again.
func (c forkCopier) detach(ctx context.Context) (stream.Result, error) {
	n := c.group.node
	result, err := answer(n.propose(ctx, c.group.id, &stream.Command{Op: stream.OpDetach, Name: c.name, Ref: c.fork.Ref}))
	if err != nil && !errors.Is(err, stream.ErrNotFound) {
		return result, err
	}
	_ = n.release(ctx, c.fork) // the outbox has it, too
	if err == nil {
		n.expiry.expect(result.Info.Expiry, n.now())
	}
	return result, err
}

// completeFork drives a fork until it needs no more copying, for at most copyTimeout and a turn.
func (n *Node) completeFork(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	for end := time.Now().Add(copyTimeout); time.Now().Before(end); {
		if result, err := n.driveFork(ctx, name, f); !errors.Is(err, stream.ErrPending) {
			return result, err
		}
	}
	return stream.Result{}, errCopying
}

// pause waits for a duration, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
