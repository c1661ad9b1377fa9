package fork

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold"
	"ursula/core/node/replica"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

const (
	// CopyChunk is the size of one OpCopy, unless a single record is larger.
	CopyChunk = 1 << 20
	// CopyTimeout limits a turn that waits for the object store, and a request that waits for a
	// copy. It is below the idle timeout of common load balancers.
	CopyTimeout = 25 * time.Second
	// copyTurn is how long a driver copies before it yields to other forks and to the background
	// work.
	copyTurn = 250 * time.Millisecond
	copyPoll = 20 * time.Millisecond
)

var errCopying = store.Unavailable("the fork is still copying its source from another bucket; repeat the request")

// copier gives a fork its own copy of a source in another bucket. It runs on the leader of the
// fork's group, and keeps no state between turns.
type copier struct {
	*Options
	driver *Driver
	group  *replica.Group
	name   stream.Name
	fork   *stream.Fork
}

// turn copies for a while. It returns nil if the fork can be detached, and stream.ErrPending if
// there is more to copy. A pending fork is abandoned if its bucket is full.
func (c copier) turn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, CopyTimeout)
	defer cancel()
	progress, needed := c.progress()
	for end := time.Now().Add(copyTurn); needed && progress.From < progress.To; progress, needed = c.progress() {
		if time.Now().After(end) {
			return stream.ErrPending
		}
		if err := c.copyNext(ctx, progress); err != nil {
			if _, needed = c.progress(); needed {
				return c.failed(ctx, progress, err)
			}
		}
	}
	if err := c.group.Engine.Replica().Err(); err != nil { // the fork may only seem to be gone
		return replica.Unavailable(err)
	}
	var moved error
	c.group.View(func(m *stream.Machine) { moved = m.CheckName(c.name) })
	if moved != nil { // Drive goes on in the child of the split
		return moved
	}
	// Until the object store has the whole copy, a restore needs the old source of a fork that
	// clients already use.
	if needed && !progress.Pending && !c.AwaitCheckpoint(ctx, c.group) {
		return errCopying
	}
	return nil
}

func (c copier) progress() (progress stream.Copying, needed bool) {
	c.group.View(func(m *stream.Machine) { progress, needed = m.Copying(c.name, c.fork.Ref) })
	return progress, needed
}

// copyNext copies one chunk. It pauses instead if memory is scarce, so that a copy never causes
// appends to be refused.
func (c copier) copyNext(ctx context.Context, progress stream.Copying) error {
	if c.Memory.Scarce() {
		return backoff.Sleep(ctx, copyPoll)
	}
	pages := c.Streams.Pages()
	pages.Records = !progress.JSON
	chunk := stream.Chunk{Copying: progress}
	for !chunk.Full(CopyChunk) {
		piece, err := pages.Piece(ctx, page.Range{Name: c.fork.Source, ID: c.fork.SourceID, From: chunk.End(), To: progress.To})
		if err != nil {
			return err
		}
		chunk.Add(piece.Parts, piece.Ends)
		piece.Release()
	}
	command := chunk.Command(c.name, c.fork.Ref)
	size := int64(len(command.Data))
	if err := c.Memory.Await(ctx, size); errors.Is(err, cold.ErrOverBudget) {
		return backoff.Sleep(ctx, copyTurn)
	}
	defer c.Memory.Release(size)
	return c.Proposer.Do(ctx, c.group.ID, command)
}

// failed returns the outcome of a turn that could not copy a chunk. A pending fork is abandoned
// unless the error is transient.
func (c copier) failed(ctx context.Context, progress stream.Copying, cause error) error {
	if ctx.Err() != nil {
		return errCopying
	}
	cause = replica.Unavailable(cause)
	if errors.Is(cause, store.ErrUnavailable) || errors.Is(cause, stream.ErrMoved) {
		return cause
	}
	cause = fmt.Errorf("copy the source of a fork: %w", cause)
	if !progress.Pending {
		return cause
	}
	return c.driver.abandon(ctx, c.group, c.name, c.fork, cause)
}
