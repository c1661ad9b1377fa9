package archive

import (
	"context"
	"errors"

	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// source reads on in a stream and in those that it was forked from. It looks each of them up
// once, and again when one of its objects is gone.
type source struct {
	reader *Reader
	info   stream.Info
	known  map[stream.Name]found
	pages  page.Reader
}

// Fetch implements store.Source.
func (s *source) Fetch(ctx context.Context, from, to uint64) (store.Piece, error) {
	of := page.Range{Name: s.info.Name, ID: s.info.ID, From: from, To: to}
	piece, err := s.pages.Piece(ctx, of)
	if errors.Is(err, objstore.ErrNotFound) {
		clear(s.known)
		piece, err = s.pages.Piece(ctx, of)
	}
	return piece, unavailable(err)
}

// Close implements store.Source.
func (s *source) Close() {}

// Plan implements page.Planner. Where the bucket lacks a part of the range, only a node has it: the source of a fork may be in another
// group, whose last checkpoint is older than the fork.
func (s *source) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	f, ok := s.known[r.Name]
	if !ok {
		var err error
		if f, err = s.reader.look(ctx, r.Name); errors.Is(err, stream.ErrNotFound) {
			return page.Plan{}, errNotYet
		} else if err != nil {
			return page.Plan{}, err
		}
		s.known[r.Name] = f
	}
	plan, err := f.entry.InheritedPlan(r.ID, r.From, r.To)
	if err != nil || plan.To < r.To {
		return page.Plan{}, errNotYet
	}
	return page.Plan{Spans: plan.Spans, Objects: s.reader.objects.Pin(f.group)}, nil
}

// has returns an error unless the bucket has a range, with all that is inherited in it.
func (s *source) has(ctx context.Context, r page.Range) error {
	plan, err := s.Plan(ctx, r)
	if err != nil {
		return err
	}
	plan.Objects.Release()
	for _, span := range plan.Spans {
		if f := span.Inherited; f != nil {
			if err := s.has(ctx, page.Range{Name: f.Source, ID: f.SourceID, From: span.From, To: span.To}); err != nil {
				return err
			}
		}
	}
	return nil
}
