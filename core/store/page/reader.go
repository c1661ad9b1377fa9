package page

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
)

// Reader reads the ranges of one page. It is for one goroutine.
type Reader struct {
	Planner    Planner
	PieceBytes uint64 // that a piece has at most; cold blocks are read whole
	Ahead      bool   // plans are cheap enough to look ahead
	Records    bool   // pieces say where records end

	look   uint64 // offset at which to look ahead again
	window uint64 // bytes that are expected to have maxEnds records; 0 while that is a whole piece
}

// Piece reads the first bytes of a range: as many as make a piece, at least one. The
// caller releases them.
func (r *Reader) Piece(ctx context.Context, of Range) (store.Piece, error) {
	part := of
	part.Records = r.Records
	part.To = min(of.To, of.From+cmp.Or(r.window, r.PieceBytes))
	result, err := planned(func(again bool) (store.Piece, error) {
		p := piece{reader: r}
		part.Again = again
		err := p.read(ctx, &part)
		return p.Piece, err
	})
	if err == nil {
		bound(&result, of.From)
		r.adapt(&result)
		r.lookAhead(ctx, of)
	}
	return result, err
}

// maxEnds bounds the ends of records that a piece has. Those of tiny records take many times the memory of their bytes.
const maxEnds = 4096

// bound shortens a piece, which begins at a position, to so many records.
func bound(p *store.Piece, from uint64) {
	if len(p.Ends) >= maxEnds {
		p.Ends = slices.Clone(p.Ends[:maxEnds])
		p.Clip(p.Ends[maxEnds-1] - from)
	}
}

// adapt sizes the next piece by the records of the last one. Otherwise each piece of tiny records would plan, and
// get from another node, the ends of many pieces, and bound would drop most of them.
func (r *Reader) adapt(last *store.Piece) {
	switch {
	case len(last.Ends) == maxEnds:
		r.window = last.Size()
	case len(last.Ends) <= maxEnds/2:
		r.window = min(2*r.window, r.PieceBytes)
	}
}

// errSourceGone says that a plan names a source which its fork has replaced by a copy, or that the fork was deleted.
var errSourceGone = errors.New("the source of the fork is gone")

// sourceError marks an error after which a new plan of the fork may succeed.
func sourceError(err error) error {
	if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrTrimmed) {
		return fmt.Errorf("%w: %w", errSourceGone, err)
	}
	return err
}

// planned carries out a plan, and another one if the object store does not agree with the
// first: the range has moved, or the stream was deleted.
func planned[T any](read func(again bool) (T, error)) (T, error) {
	result, err := read(false)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, errSourceGone) {
		return read(true)
	}
	return result, err
}

// piece collects the parts of a piece.
type piece struct {
	store.Piece
	reader *Reader
	to     uint64 // its end
	full   bool
}

func (p *piece) read(ctx context.Context, r *Range) error {
	plan, err := p.reader.Planner.Plan(ctx, *r)
	if err != nil {
		return err
	}
	defer plan.release()
	for i := range plan.Spans {
		if err := p.span(ctx, r, &plan, &plan.Spans[i]); err != nil || p.full {
			return err
		}
	}
	return nil
}

func (p *piece) span(ctx context.Context, r *Range, plan *Plan, s *stream.Span) error {
	switch {
	case s.Inherited != nil: // from a source that may be a fork itself
		err := p.read(ctx, &Range{
			Name: s.Inherited.Source, ID: s.Inherited.SourceID, From: s.From, To: s.To, Again: r.Again, Records: r.Records,
		})
		if r.Records && p.to == s.Inherited.At && !slices.Contains(p.Ends, p.to) {
			p.Ends = append(p.Ends, p.to) // of what the fork has of its source's last record
		}
		return sourceError(err)
	case s.Cold != nil:
		return p.cold(ctx, r, plan.Objects, s)
	}
	p.Parts, p.to = append(p.Parts, s.Hot...), s.To
	p.addEnds(plan.Ends, s.From, s.To)
	return nil
}

// copied is the size up to which a cold span is copied out of the blocks that were read
// for it, which are larger.
const copied = 16 << 10

// cold reads a span up to the end of a block. A piece is full with the first span that
// keeps its blocks: whatever the sizes of spans are, it takes little more memory than it
// has bytes.
func (p *piece) cold(ctx context.Context, r *Range, objects Objects, s *stream.Span) error {
	most := max(p.reader.PieceBytes, coldobject.BlockSize) - s.Cold.Offset%coldobject.BlockSize
	length := min(s.To-s.From, most)
	if r.Records {
		ends, err := objects.RecordEnds(ctx, *s.Cold, r.Name, s.From, s.From+length)
		if err != nil {
			return err
		}
		p.Ends = slices.AppendSeq(p.Ends, ends)
	}
	b, err := objects.ReadSpan(ctx, *s.Cold, int(length))
	if err != nil {
		return err
	}
	p.to = s.From + length
	if length <= copied {
		p.Parts = append(p.Parts, bytes.Join(b.Parts, nil))
		p.full = length < s.To-s.From // what follows is not the next span
		b.Release()
		return nil
	}
	p.Parts = append(p.Parts, b.Parts...)
	p.Free, p.full = b.Release, true
	return nil
}

// addEnds notes which of some ends of records are in (from, to].
func (p *piece) addEnds(ends []uint64, from, to uint64) {
	for _, end := range ends {
		if end > from && end <= to {
			p.Ends = append(p.Ends, end)
		}
	}
}
