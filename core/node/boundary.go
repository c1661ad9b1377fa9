package node

import (
	"context"
	"fmt"

	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// Trim cuts a stream before a position, or the first end of a message after that, without a snapshot of what is lost. The newest message
// stays if the position is inside it. A stream that has a snapshot is cut at most up to that.
func (n *Node) Trim(ctx context.Context, info *stream.Info, from uint64) error {
	at, err := n.boundary(ctx, info, from)
	for back := info.Tail - from; err == nil && at == info.Tail && from < info.Tail; back *= 2 {
		from -= min(back, from-info.First)
		at, err = n.boundary(ctx, info, from)
	}
	if err != nil || at <= info.First {
		return err
	}
	_, err = n.Change(ctx, &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, At: at, All: true})
	return err
}

// resolvePosition completes the command for a snapshot, or for what a stream retains, with the number of records before. It refuses a
// position inside a message. Bytes below the tail never change, so looking first is safe.
func (n *Node) resolvePosition(ctx context.Context, c *stream.Command) error {
	at, ahead := c.At, stream.ErrBeyondTail
	switch c.Op {
	case stream.OpTrim:
	case stream.OpPublish:
		at, ahead = c.Snapshot.At, stream.ErrSnapshotAhead
	default:
		return nil
	}
	info, err := n.Head(ctx, c.Name)
	switch {
	case err != nil:
		return err
	case info.ID == c.ID && at > info.Tail: // the stream may reach the position before the command arrives
		return ahead
	}
	var records uint64
	if info.ID == c.ID && at >= info.First { // the state machine has an answer to anything else
		if records, err = n.recordsBefore(ctx, &info, at); err != nil {
			return err
		}
	}
	if c.Op == stream.OpPublish {
		c.Snapshot.Records = records
	} else if info.Counted {
		c.Before = &records
	}
	return nil
}

// recordsBefore returns the number of records before a position, which must not be inside a message. It is 0 for a stream that does
// not count them.
func (n *Node) recordsBefore(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	next, err := n.boundary(ctx, info, at)
	switch {
	case err != nil:
		return 0, err
	case next != at:
		return 0, fmt.Errorf("%w: %s is inside a message", stream.ErrOffset, info.At(at))
	case !info.Counted:
		return 0, nil
	}
	return n.Seek(ctx, info, stream.Seek{Number: at, ByPosition: true})
}

// boundary returns the first end of a message that is not before a position. Messages are those of a JSON stream, and
// the appends of any other; the last byte that a fork inherits ends one, too.
func (n *Node) boundary(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	if at <= info.First || at >= info.Tail {
		return at, nil
	}
	if info.JSON {
		return n.jsonBoundary(ctx, info, at)
	}
	pages := n.pages(planner{node: n})
	end, err := pages.RecordEnd(ctx, page.Range{Name: info.Name, ID: info.ID, From: at - 1, To: info.Tail})
	return end, unavailable(err)
}

// jsonBoundary reads from the byte before a position to the next line feed, which ends a message.
func (n *Node) jsonBoundary(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	pages, to := n.pages(planner{node: n}), at
	for from := at - 1; from < info.Tail; {
		piece, err := pages.Piece(ctx, page.Range{Name: info.Name, ID: info.ID, From: from, To: to})
		if err != nil {
			return 0, unavailable(err)
		}
		length, found := skipIn(piece.Parts, 1)
		piece.Release()
		if from += length; found == 1 {
			return from, nil
		}
		to = min(info.Tail, from+store.PieceBytes)
	}
	return info.Tail, nil
}
