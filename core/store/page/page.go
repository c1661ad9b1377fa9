// Package page makes the pages of a stream that core/store asks for.
//
// A Planner says where a range of a stream lies: in memory, in cold objects, or in the
// source of a fork. The package reads these places one after the other, and hands
// the bytes on in pieces of bounded size, so that a page may be larger than memory.
//
// Invariants: a piece has the bytes of its range, verified and in order; nothing is
// held between two pieces.
//
// The package does not know nodes, groups or replication. A node plans with its
// replicas; a reader without a node plans with what it knows of the cold objects.
package page

import (
	"context"

	"ursula/core/store"
	"ursula/core/stream"
)

// First plans the first piece of the page that r asks for, of at most pieceBytes. plan
// is called once, as stream.Machine's ReadPlan, unless r does not suit the stream.
func First(
	info *stream.Info, r store.ReadRequest, pieceBytes uint64, plan func(from uint64, limit int) (stream.Plan, error),
) (stream.Plan, error) {
	if !r.Now {
		if err := info.Check(r.From); err != nil {
			return stream.Plan{}, err
		}
	}
	if r.Earliest && info.First > 0 && info.Snapshot != nil { // the client needs the snapshot
		return stream.Plan{}, stream.ErrTrimmed
	}
	from := start(info, &r)
	behind := store.Behind(info, from)
	return plan(from-behind, int(min(max(r.Max, 1), pieceBytes)+behind))
}

// start returns where the page begins. The first piece may begin a byte earlier.
func start(info *stream.Info, r *store.ReadRequest) uint64 {
	switch {
	case r.Now:
		return info.Tail
	case r.Earliest:
		return info.First
	}
	return info.Resolve(r.From).Position
}

// InMemory reports whether a plan of First has all bytes up to the tail in memory.
func InMemory(first *stream.Plan) bool {
	return first.From == first.Info.Tail || len(first.Spans) > 0 && first.Spans[0].Hot != nil && first.AtTail()
}

// New returns the page that r asks for, which begins with a plan of First. It calls rest for
// what reads the bytes that are not in memory, if there are any.
func New(ctx context.Context, first *stream.Plan, r store.ReadRequest, rest func() store.Source) (*store.Page, error) {
	var piece store.Piece
	whole := first.From == first.Info.Tail || InMemory(first) && !r.Records
	if len(first.Spans) > 0 && !r.Records {
		piece.Parts = first.Spans[0].Hot
	}
	var source store.Source
	if !whole {
		source = rest()
	}
	page, err := store.NewPage(ctx, first.Info, start(&first.Info, &r), piece, source, max(r.Max, 1))
	if err != nil && source != nil {
		source.Close()
	}
	return page, err
}
