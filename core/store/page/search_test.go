package page_test

import (
	"bytes"
	"context"
	"testing"

	"ursula/core/cold"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// forked is a fork that inherits all of its text, and the limit on its searches.
type forked struct {
	page.Objects
	cold bool // the source's bytes are in an object

	acquired, held, unlimited int // the last counts cold reads without a place
}

func (f *forked) Plan(_ context.Context, r page.Range) (page.Plan, error) {
	s := stream.Span{From: r.From, To: r.To}
	switch {
	case r.Name == "fork":
		s.Inherited = &stream.Fork{Source: "source"}
	case f.cold:
		s.Cold = &stream.Cold{}
	default:
		s.Hot = [][]byte{bytes.Repeat([]byte("x"), int(r.To-r.From))}
	}
	return page.Plan{Spans: []stream.Span{s}, Objects: f}, nil
}

func (f *forked) ReadSpan(_ context.Context, _ stream.Cold, length int) (*cold.Bytes, error) {
	if f.held == 0 {
		f.unlimited++
	}
	return &cold.Bytes{Parts: [][]byte{bytes.Repeat([]byte("x"), length)}}, nil
}

func (f *forked) Fetch(ctx context.Context, from, _ uint64) (store.Piece, error) {
	pages := page.Reader{Planner: f, PieceBytes: 1} // so that a search takes several pieces
	return pages.Piece(ctx, page.Range{Name: "fork", From: from, To: from + 1})
}

func (f *forked) Acquire(context.Context) (func(), error) {
	f.acquired++
	f.held++
	return func() { f.held-- }, nil
}

func (f *forked) Release() {}
func (f *forked) Close()   {}

// Searches that wait for the object store may hold all places.
func TestAForkQueuesOnlyToSearchColdBytes(t *testing.T) {
	for isCold, want := range map[bool]int{false: 0, true: 1} {
		f := &forked{cold: isCold}
		first := stream.Plan{
			Info: stream.Info{Name: "fork", ContentType: "text/plain", Tail: 100}, To: 10,
			Spans: []stream.Span{{To: 10, Inherited: &stream.Fork{Source: "source"}}},
		}
		q := store.ReadRequest{Earliest: true, Max: 10, Searches: f}
		p, err := page.New(t.Context(), &first, q, func() store.Source { return f })
		if err != nil {
			t.Fatal(err)
		}
		if p.Release(); p.Next != 10 || f.acquired != want || f.held != 0 || f.unlimited != 0 {
			t.Errorf("the page ends at %d; want %d acquired: %+v", p.Next, want, *f)
		}
	}
}
