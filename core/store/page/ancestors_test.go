package page_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"ursula/core/store/page"
	"ursula/core/stream"
)

// chain plans a chain of forks. Each inherits levelBytes more than its source has inherited, and
// its own bytes are one record that goes on beyond the next fork.
type chain struct {
	planner
	plans int
	gone  stream.Name
}

const levelBytes = 10

func level(i int) stream.Name { return stream.Name(fmt.Sprint("v1/", i)) }

func newChain(depth int) (c *chain, content []byte) {
	c = &chain{spans: make(map[stream.Name][]stream.Span)}
	for i := range depth {
		at, own := uint64(i*levelBytes), bytes.Repeat([]byte{byte(i)}, 2*levelBytes)
		c.spans[level(i)] = []stream.Span{
			{To: at, Inherited: &stream.Fork{Source: level(i - 1), At: at}},
			{From: at, To: at + 2*levelBytes, Hot: [][]byte{own}},
		}
		content = append(content, own[:levelBytes]...)
	}
	return c, content
}

func (c *chain) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	c.plans++
	if r.Name == c.gone {
		return page.Plan{}, stream.ErrNotFound
	}
	plan, err := c.planner.Plan(ctx, r)
	plan.Ends = nil
	return plan, err
}

// replay reads [from, to) in pieces, and returns the bytes and the ends of their records.
func replay(t *testing.T, r *page.Reader, name stream.Name, from, to uint64) (got []byte, ends []uint64) {
	for from < to {
		piece, err := r.Piece(t.Context(), page.Range{Name: name, From: from, To: to})
		if err != nil {
			t.Fatal(err)
		}
		got, ends = append(got, bytes.Join(piece.Parts, nil)...), append(ends, piece.Ends...)
		from += piece.Size()
	}
	return got, ends
}

func TestAChainOfForksIsPlannedInLinearTime(t *testing.T) {
	for _, depth := range []int{64, 256} {
		c, want := newChain(depth)
		r, top, size := page.Reader{Planner: c, PieceBytes: 15, Records: true}, level(depth-1), uint64(len(want))
		got, ends := replay(t, &r, top, 0, size)
		var wantEnds []uint64
		for at := uint64(levelBytes); at < size; at += levelBytes {
			wantEnds = append(wantEnds, at)
			if end, err := r.RecordEnd(t.Context(), page.Range{Name: top, From: at - 3, To: size}); err != nil || end != at {
				t.Fatalf("a record ends at %d, want %d: %v", end, at, err)
			}
		}
		if !bytes.Equal(got, want) || !slices.Equal(ends, wantEnds) {
			t.Errorf("depth %d: got %v with the ends %v", depth, got, ends)
		}
		if c.plans > 6*depth {
			t.Errorf("depth %d: %d plans", depth, c.plans)
		}
	}
}

func TestAnAncestorReplacesItsSourceDuringARead(t *testing.T) {
	c, want := newChain(4)
	r := page.Reader{Planner: c, PieceBytes: 5}
	first, _ := replay(t, &r, level(3), 0, 5)
	c.spans["v1/copy"], c.gone = c.spans[level(0)], level(0)
	c.spans[level(1)][0].Inherited = &stream.Fork{Source: "v1/copy", At: levelBytes}
	if rest, _ := replay(t, &r, level(3), 5, uint64(len(want))); !bytes.Equal(append(first, rest...), want) {
		t.Errorf("got %v and %v, want %v", first, rest, want)
	}
}
