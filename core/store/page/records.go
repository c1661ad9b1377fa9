package page

import (
	"context"

	"ursula/core/stream"
)

// RecordEnd returns where the record ends that has the first byte of a range, or the
// end of the range if the record goes beyond it.
func (r *Reader) RecordEnd(ctx context.Context, of Range) (uint64, error) {
	of.Ends = true
	return planned(func(bool) (uint64, error) { return r.recordEnd(ctx, &of) })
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
		end, err := r.recordEnd(ctx, &Range{Name: s.Inherited.Source, ID: s.Inherited.SourceID, From: s.From, To: s.To, Ends: true})
		return []uint64{end}, sourceError(err)
	case s.Cold != nil:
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
