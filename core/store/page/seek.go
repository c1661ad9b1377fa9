package page

import (
	"context"
	"iter"
	"slices"

	"ursula/core/store"
	"ursula/core/stream"
)

// Seek narrows f, the result of stream.Machine.Seek, to the exact record or position. It reads the
// record index of a cold object, or scans the bytes from the nearer end of f.
func (r *Reader) Seek(ctx context.Context, name stream.Name, id uint64, f stream.Found, at stream.Seek) (stream.Mark, error) {
	if f.From == f.To {
		return f.From, nil
	}
	between := Range{Name: name, ID: id, From: f.From.Position, To: f.To.Position}
	found, err := withReplan(&between, func() (stream.Mark, error) { return r.seekCold(ctx, between, f, at) })
	if err != nil || found != (stream.Mark{}) {
		return found, err
	}
	return r.search(ctx, between, f, at)
}

// seekCold searches the record index of the cold object that holds a range. It returns the zero
// Mark if the bytes are in memory, or if an earlier build wrote the object.
func (r *Reader) seekCold(ctx context.Context, of Range, f stream.Found, at stream.Seek) (found stream.Mark, err error) {
	of.Ends = true
	plan, err := r.Planner.Plan(ctx, of)
	if err != nil {
		return found, err
	}
	defer plan.release()
	if len(plan.Spans) != 1 || plan.Spans[0].Cold == nil {
		return found, nil
	}
	if err := store.BeginCold(ctx); err != nil {
		return found, err
	}
	ends, err := plan.Objects.RecordEnds(ctx, *plan.Spans[0].Cold, of.Name, of.From, of.To)
	if err != nil {
		return found, err
	}
	found, last := markAmong(ends, f.From, at)
	if last.Records != f.To.Records { // written by an earlier build
		return stream.Mark{}, nil
	}
	return found, nil
}

// markAmong finds the target among ends, which lists all record ends after from. It also returns
// the last of them.
func markAmong(ends iter.Seq[uint64], from stream.Mark, at stream.Seek) (found, last stream.Mark) {
	found, last = from, from
	for end := range ends {
		last = stream.Mark{Position: end, Records: last.Records + 1}
		if at.Key(last) <= at.Number {
			found = last
		}
	}
	if at.ByPosition {
		found.Position = at.Number
	}
	return found, last
}

// searchBytes is how many bytes are searched at a time.
const searchBytes = 64 << 10

// search looks for the ends of records in the bytes between two marks.
func (r *Reader) search(ctx context.Context, between Range, f stream.Found, at stream.Seek) (stream.Mark, error) {
	key := func(m stream.Mark) uint64 { return at.Key(m) }
	if at.Number-key(f.From) > key(f.To)-at.Number {
		return r.searchBack(ctx, between, f.To, at)
	}
	return r.SearchFrom(ctx, between, f.From, at)
}

// SearchFrom scans a range forward from the mark known. The target must be after that mark.
func (r *Reader) SearchFrom(ctx context.Context, between Range, known stream.Mark, at stream.Seek) (stream.Mark, error) {
	for {
		to := min(between.To, known.Position+searchBytes)
		count, err := r.countMessages(ctx, between, known.Position, to)
		if err != nil {
			return stream.Mark{}, err
		}
		next := stream.Mark{Position: to, Records: known.Records + count}
		if at.Key(next) >= at.Number {
			return r.searchWithin(ctx, between, known, to, at)
		}
		known = next
	}
}

func (r *Reader) searchBack(ctx context.Context, between Range, known stream.Mark, at stream.Seek) (stream.Mark, error) {
	for {
		from := max(between.From, known.Position-min(searchBytes, known.Position))
		count, err := r.countMessages(ctx, between, from, known.Position)
		if err != nil {
			return stream.Mark{}, err
		}
		before := stream.Mark{Position: from, Records: known.Records - count}
		if at.Key(before) < at.Number {
			return r.searchWithin(ctx, between, before, known.Position, at)
		}
		known = before
	}
}

// searchWithin finds a target that is between known and the position to.
func (r *Reader) searchWithin(ctx context.Context, of Range, known stream.Mark, to uint64, at stream.Seek) (stream.Mark, error) {
	var ends []uint64
	err := r.eachPart(ctx, of, known.Position, to, func(from uint64, part []byte) { ends = stream.AppendMessageEnds(ends, from, part) })
	found, _ := markAmong(slices.Values(ends), known, at)
	return found, err
}

// countMessages counts the JSON messages that end in (from, to], which is much cheaper than listing
// their ends.
func (r *Reader) countMessages(ctx context.Context, of Range, from, to uint64) (count uint64, err error) {
	err = r.eachPart(ctx, of, from, to, func(_ uint64, part []byte) { count += stream.CountRecords(part) })
	return count, err
}

// eachPart visits the bytes of [from, to), part by part.
func (r *Reader) eachPart(ctx context.Context, of Range, from, to uint64, visit func(at uint64, part []byte)) error {
	for of.From, of.To = from, to; of.From < to; {
		piece, err := r.Piece(ctx, of)
		if err != nil {
			return err
		}
		for _, part := range piece.Parts {
			visit(of.From, part)
			of.From += uint64(len(part))
		}
		piece.Release()
	}
	return nil
}

// RecordEnd returns the end of the record that contains the first byte of a range, or the end of
// the range if that is earlier.
func (r *Reader) RecordEnd(ctx context.Context, of Range) (uint64, error) {
	of.Ends = true
	return withReplan(&of, func() (uint64, error) { return r.recordEnd(ctx, &of) })
}

func (r *Reader) recordEnd(ctx context.Context, of *Range) (uint64, error) {
	plan, err := r.Planner.Plan(ctx, *of)
	if err != nil {
		return 0, err
	}
	defer plan.release()
	for i := range plan.Spans {
		s := &plan.Spans[i]
		ends, err := r.ends(ctx, of, &plan, s)
		if err != nil {
			return 0, err
		}
		for _, end := range ends {
			if end > s.From && end <= s.To {
				return end, nil
			}
		}
	}
	return of.To, nil
}

// ends returns where records of a span end, or only the first of them.
func (r *Reader) ends(ctx context.Context, of *Range, plan *Plan, s *stream.Span) ([]uint64, error) {
	switch {
	case s.Inherited != nil:
		if of.inherited {
			r.ancestors.learn(of, s.Inherited)
		}
		part, _ := r.ancestors.resolve(s.Inherited, s.From, s.To)
		part.Ends, part.Confirm = true, of.Confirm
		end, err := r.recordEnd(ctx, &part)
		if err != nil {
			clear(r.ancestors)
		}
		return []uint64{end}, sourceError(err)
	case s.Cold != nil:
		if err := store.BeginCold(ctx); err != nil {
			return nil, err
		}
		ends, err := plan.Objects.RecordEnds(ctx, *s.Cold, of.Name, s.From, s.To)
		if err != nil {
			return nil, err
		}
		for end := range ends {
			return []uint64{end}, nil
		}
		return nil, nil
	}
	return plan.Ends, nil
}
