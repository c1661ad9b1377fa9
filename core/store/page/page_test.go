package page_test

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// planner plans without a node: a fork of a source, in all places where bytes can lie.
type planner struct {
	spans   map[stream.Name][]stream.Span
	objects map[uint64]string
	moved   func() // called once when an object is missing
	held    int    // plans not released
}

func (s *planner) Plan(_ context.Context, r page.Range) (page.Plan, error) {
	s.held++
	plan := page.Plan{Objects: s, Ends: []uint64{24, 30, 80_000}}
	for _, span := range s.spans[r.Name] {
		from, to := max(span.From, r.From), min(span.To, r.To)
		if from >= to {
			continue
		}
		if span.Cold != nil {
			span.Cold = &stream.Cold{Object: span.Cold.Object, Offset: span.Cold.Offset + from - span.From}
		} else if span.Hot != nil {
			span.Hot = [][]byte{span.Hot[0][from-span.From : to-span.From]}
		}
		span.From, span.To = from, to
		plan.Spans = append(plan.Spans, span)
	}
	return plan, nil
}

func (s *planner) Release() { s.held-- }

func (s *planner) ReadSpan(_ context.Context, at stream.Cold, length int) (*cold.Bytes, error) {
	object, ok := s.objects[at.Object]
	if !ok {
		s.moved()
		return nil, objstore.ErrNotFound
	}
	return &cold.Bytes{Parts: [][]byte{[]byte(object[at.Offset:][:length])}}, nil
}

func (s *planner) RecordEnds(_ context.Context, at stream.Cold, _ stream.Name, from, to uint64) (iter.Seq[uint64], error) {
	if _, ok := s.objects[at.Object]; !ok {
		s.moved()
		return nil, objstore.ErrNotFound
	}
	return slices.Values([]uint64{from + (to-from)/2, to}), nil
}

const size = 80_000 // size of the fork

// newPlanner has a fork of 10 bytes of a source, which are half cold, then some cold and some hot
// bytes of its own.
func newPlanner(t *testing.T) (*planner, string) {
	content := strings.Repeat("0123456789abcdefghijk", size)[:size]
	s := &planner{objects: map[uint64]string{1: content[:5], 2: "??" + content[10:60_000]}}
	s.spans = map[stream.Name][]stream.Span{
		"source": {{To: 5, Cold: &stream.Cold{Object: 1}}, {From: 5, To: 12, Hot: [][]byte{[]byte(content[5:12])}}},
		"fork": {
			{To: 10, Inherited: &stream.Fork{Source: "source"}},
			{From: 10, To: 60_000, Cold: &stream.Cold{Object: 2, Offset: 2}},
			{From: 60_000, To: size, Hot: [][]byte{[]byte(content[60_000:])}},
		},
	}
	t.Cleanup(func() {
		if s.held != 0 {
			t.Errorf("%d plans are not released", s.held)
		}
	})
	return s, content
}

func TestPiecesFromEveryPlace(t *testing.T) {
	for _, most := range []uint64{1, 7, 20_000, 1 << 20} {
		s, content := newPlanner(t)
		r := page.Reader{Planner: s, PieceBytes: most}
		step := max(1, most/3) // so that pieces overlap and begin anywhere
		for at := uint64(0); at < min(size, 200*step); at += step {
			piece, err := r.Piece(t.Context(), page.Range{Name: "fork", From: at, To: size})
			got := bytes.Join(piece.Parts, nil)
			if err != nil || len(got) == 0 || uint64(len(got)) > most || !strings.HasPrefix(content[at:], string(got)) {
				t.Fatalf("a piece of %d at %d: %d bytes, %v", most, at, len(got), err)
			}
			piece.Release()
		}
	}
}

// A range that moves between plan and read is planned again, once.
func TestOutdatedPlans(t *testing.T) {
	s, content := newPlanner(t)
	r := page.Reader{Planner: s, PieceBytes: 1000}
	first := s.objects[1]
	delete(s.objects, 1)
	s.moved = func() { s.objects[1] = first }
	piece, err := r.Piece(t.Context(), page.Range{Name: "fork", To: 10})
	if got := bytes.Join(piece.Parts, nil); err != nil || string(got) != content[:10] {
		t.Errorf("an object that came back: %q, %v", got, err)
	}
	delete(s.objects, 1)
	s.moved = func() {}
	if _, err := r.Piece(t.Context(), page.Range{Name: "fork", To: 10}); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("an object that is gone: %v", err)
	}
}

// failing is an object store whose reads fail with err after a delay.
type failing struct {
	page.Objects
	delay time.Duration
	err   error
	reads int
}

func (f *failing) Plan(_ context.Context, r page.Range) (page.Plan, error) {
	return page.Plan{Spans: []stream.Span{{From: r.From, To: r.To, Cold: &stream.Cold{Object: 1}}}, Objects: f}, nil
}

func (f *failing) ReadSpan(context.Context, stream.Cold, int) (*cold.Bytes, error) {
	f.reads++
	time.Sleep(f.delay)
	return nil, f.err
}

func (f *failing) Release() {}

func TestATimeoutOfTheStoreIsNotRepeated(t *testing.T) {
	for _, c := range []struct {
		delay time.Duration
		err   error
		reads int
	}{
		{30 * time.Second, objstore.ErrUnavailable, 1},
		{time.Second, objstore.ErrUnavailable, 2},
		{30 * time.Second, objstore.ErrNotFound, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			objects := &failing{delay: c.delay, err: c.err}
			r := page.Reader{Planner: objects, PieceBytes: 1000}
			_, err := r.Piece(t.Context(), page.Range{Name: "s", To: 10})
			if !errors.Is(err, c.err) || objects.reads != c.reads {
				t.Errorf("%q after %v: %d reads, want %d; got %v", c.err, c.delay, objects.reads, c.reads, err)
			}
		})
	}
}

// bytewise is a stream in memory, of which each byte is a record.
type bytewise string

func (b bytewise) Plan(_ context.Context, r page.Range) (page.Plan, error) {
	plan := page.Plan{Spans: []stream.Span{{From: r.From, To: r.To, Hot: [][]byte{[]byte(b[r.From:r.To])}}}}
	for end := r.From + 1; end <= r.To; end++ {
		plan.Ends = append(plan.Ends, end)
	}
	return plan, nil
}

// TestTinyRecords wants pieces to take about as much memory as they have bytes, also with the ends
// of tiny records.
func TestTinyRecords(t *testing.T) {
	b := bytewise(strings.Repeat("0123456789abcdefghijk", size)[:size])
	r := page.Reader{Planner: b, PieceBytes: size / 2, Records: true}
	for at := uint64(0); at < size; {
		piece, err := r.Piece(t.Context(), page.Range{Name: "s", From: at, To: size})
		got := string(bytes.Join(piece.Parts, nil))
		if err != nil || got == "" || len(got) != len(piece.Ends) || cap(piece.Ends)*8 > size/2 || !strings.HasPrefix(string(b[at:]), got) {
			t.Fatalf("a piece at %d: %d bytes, and room for %d ends; %v", at, len(got), cap(piece.Ends), err)
		}
		if at += uint64(len(got)); piece.Ends[len(piece.Ends)-1] != at {
			t.Fatalf("the last record of a piece ends at %d, not %d", piece.Ends[len(piece.Ends)-1], at)
		}
	}
}

func TestRecordEnds(t *testing.T) {
	s, _ := newPlanner(t)
	r := page.Reader{Planner: s}
	var ends []uint64
	for _, at := range []uint64{0, 6, 10, 70_000} {
		end, err := r.RecordEnd(t.Context(), page.Range{Name: "fork", From: at, To: size})
		if err != nil {
			t.Fatal(err)
		}
		ends = append(ends, end)
	}
	if want := []uint64{2, 10, 30_005, 80_000}; !slices.Equal(ends, want) {
		t.Errorf("records end at %d, want %d", ends, want)
	}
}
