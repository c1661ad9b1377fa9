package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"ursula/core/base/buggify"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// Seek implements store.Seeker.
func (r *reader) Seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error) {
	found, err := r.seek(ctx, info.Name, info.ID, at)
	return at.Answer(found), replica.Unavailable(err)
}

func (r *reader) seek(ctx context.Context, name stream.Name, id uint64, at stream.Seek) (stream.Mark, error) {
	return replica.Find(ctx, r.groups, r.groups.GroupOf(name), func(g *replica.Group) (stream.Mark, error) {
		if g.Remote == nil {
			return r.seekHere(ctx, g, name, id, at)
		}
		by := forward.SeekRecord
		if at.ByPosition {
			by = forward.SeekPosition
		}
		plan, err := g.Remote.Plan(ctx, &forward.Query{Name: name, ID: id, Max: at.Number, Seek: by})
		if at.ByPosition {
			return stream.Mark{Position: at.Number, Records: plan.From}, err
		}
		return stream.Mark{Position: plan.From, Records: at.Number}, err
	})
}

// seekHere asks a local replica. The answer never changes, so the replica only has to catch up if
// it lacks it.
func (r *reader) seekHere(ctx context.Context, g *replica.Group, name stream.Name, id uint64, at stream.Seek) (stream.Mark, error) {
	return retryIfTrimmed(func() (_ stream.Mark, from uint64, err error) {
		var f stream.Found
		view := func() (err error) {
			failed := g.ViewStream(name, func(m *stream.Machine) { f, err = m.Seek(name, id, at) })
			return cmp.Or(failed, err)
		}
		catchUp := func() error {
			if err := g.Confirm(ctx); err != nil {
				return err
			}
			return view()
		}
		if err = view(); errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrNotFound) {
			err = catchUp()
		}
		if err != nil {
			return stream.Mark{}, notPlanned, err
		}
		buggify.Delay("node: between finding the marks of a seek and reading between them")
		mark, err := r.seekBetween(ctx, g, name, id, f, at)
		if f.Source != nil && page.IsMissing(err) {
			if failed := catchUp(); failed != nil {
				err = failed
			} else if f.Source == nil { // the fork has its own copy by now
				mark, err = r.seekBetween(ctx, g, name, id, f, at)
			}
		}
		if f.Source != nil { // the seek in the source has already retried
			return mark, notPlanned, err
		}
		return mark, f.From.Position, err
	})
}

// seekBetween completes a seek between the marks that the replica has found.
func (r *reader) seekBetween(ctx context.Context, g *replica.Group, name stream.Name, id uint64, f stream.Found, at stream.Seek) (_ stream.Mark, err error) {
	if f.Source != nil {
		return r.seek(ctx, f.Source.Source, f.Source.SourceID, at)
	}
	pages := r.Pages()
	if at.ByPosition {
		return pages.Seek(ctx, name, id, f, at)
	}
	hints := r.hintsOf(g.ID)
	mark, near := hints.near(id, f, at.Number)
	switch {
	case !near:
		mark, err = pages.Seek(ctx, name, id, f, at)
	case mark.Records < at.Number:
		mark, err = pages.SearchFrom(ctx, page.Range{Name: name, ID: id, From: mark.Position, To: f.To.Position}, mark, at)
	}
	if err == nil {
		hints.note(id, mark)
	}
	return mark, err
}

// recordsBefore returns the number of records before a position, which must not be inside a
// message. It is 0 for a stream that does not count them.
func (r *reader) recordsBefore(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	next, err := r.boundary(ctx, info, at)
	switch {
	case err != nil:
		return 0, err
	case next != at:
		return 0, fmt.Errorf("%w: %s is inside a message", stream.ErrOffset, info.At(at))
	case !info.Counted:
		return 0, nil
	}
	return r.Seek(ctx, info, stream.Seek{Number: at, ByPosition: true})
}

// boundary returns the first end of a message that is not before a position. Messages are those of
// a JSON stream, and the appends of any other; the last byte that a fork inherits ends one, too.
func (r *reader) boundary(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	if at <= info.First || at >= info.Tail {
		return at, nil
	}
	if info.JSON {
		return r.jsonBoundary(ctx, info, at)
	}
	pages := r.Pages()
	end, err := pages.RecordEnd(ctx, page.Range{Name: info.Name, ID: info.ID, From: at - 1, To: info.Tail})
	return end, replica.Unavailable(err)
}

// jsonBoundary reads from the byte before a position to the next line feed, which ends a message.
func (r *reader) jsonBoundary(ctx context.Context, info *stream.Info, at uint64) (uint64, error) {
	pages, to := r.Pages(), at
	for from := at - 1; from < info.Tail; {
		piece, err := pages.Piece(ctx, page.Range{Name: info.Name, ID: info.ID, From: from, To: to})
		if err != nil {
			return 0, replica.Unavailable(err)
		}
		length, found := skipIn(piece.Parts, 1)
		piece.Release()
		from += length
		if found == 1 {
			return from, nil
		}
		to = min(info.Tail, from+store.PieceBytes)
	}
	return info.Tail, nil
}

// SkipMessages implements fork.Streams.
func (r *reader) SkipMessages(ctx context.Context, info *stream.Info, at, count uint64) (uint64, error) {
	page, err := store.ReadIncarnation(ctx, r, info.Name, info.ID, store.ReadRequest{From: info.At(at), Max: stream.MaxOffset})
	if err != nil {
		return 0, err
	}
	defer page.Release()
	for err = page.Advance(ctx); err == nil; err = page.Advance(ctx) {
		length, found := skipIn(page.Parts, count)
		at, count = at+length, count-found
		if count == 0 {
			return at, nil
		}
	}
	if err == io.EOF {
		err = stream.ErrBeyondTail
	}
	return 0, err
}

// skipIn skips up to count JSON messages, and returns their bytes and their number.
func skipIn(parts [][]byte, count uint64) (length, found uint64) {
	for _, part := range parts {
		n, f := stream.SkipJSON(part, count-found)
		found += f
		if found == count {
			return length + uint64(n), found
		}
		length += uint64(len(part))
	}
	return length, found
}

// seekHints remember the last record that was found in a few streams. A client that pages by record
// number asks for one just after it. The state has marks only at the ends of flushed ranges, so
// without a hint each page would search up to a whole range. The position of a record never
// changes. Methods may be called concurrently. The length is a prime, because a group's
// incarnations are evenly spaced.
type seekHints [61]atomic.Pointer[seekHint]

type seekHint struct {
	id   uint64 // incarnation
	mark stream.Mark
}

func (r *reader) hintsOf(group uint32) *seekHints {
	if r.hints[group].Load() == nil {
		r.hints[group].CompareAndSwap(nil, new(seekHints))
	}
	return r.hints[group].Load()
}

func (h *seekHints) note(id uint64, found stream.Mark) {
	h[id%uint64(len(h))].Store(&seekHint{id, found})
}

// hintBytes is how far a record may be expected after a hint. Beyond that, the index of a cold
// object is cheaper than its bytes.
const hintBytes = 256 << 10

// near returns a hint that is between the marks of f, and at or shortly before a record.
func (h *seekHints) near(id uint64, f stream.Found, record uint64) (_ stream.Mark, ok bool) {
	hint := h[id%uint64(len(h))].Load()
	if hint == nil || hint.id != id || hint.mark.Position <= f.From.Position || hint.mark.Records > record || record >= f.To.Records {
		return stream.Mark{}, false
	}
	average := (f.To.Position - f.From.Position) / (f.To.Records - f.From.Records)
	return hint.mark, (record-hint.mark.Records)*average <= hintBytes
}
