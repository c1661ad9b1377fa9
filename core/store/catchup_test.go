package store

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
)

// replica is a Reader of one JSON stream that uses a CatchUp as a node does.
type replica struct {
	content      string
	first        uint64
	asked        []uint64 // the positions of the reads that asked the leader
	opened, open int
}

func (r *replica) Head(context.Context, stream.Name) (stream.Info, error) {
	return stream.Info{ID: 1, JSON: true, First: r.first, Tail: uint64(len(r.content))}, nil
}

func (r *replica) Read(ctx context.Context, name stream.Name, q ReadRequest) (*Page, error) {
	if seen, _ := q.CatchUp.Confirmed(r); seen == nil {
		r.asked = append(r.asked, q.From.Position)
	}
	info, _ := r.Head(ctx, name)
	rest := q.CatchUp.Source(r, &info, q.From.Position, func() Source {
		r.opened, r.open = r.opened+1, r.open+1
		return r
	})
	return NewPage(ctx, info, q.From.Position, Piece{}, rest, q.Max)
}

func (r *replica) Fetch(_ context.Context, from, to uint64) (Piece, error) {
	return Piece{Parts: [][]byte{[]byte(r.content[from:to])}}, nil
}

func (r *replica) Close() { r.open-- }

func TestWhenACatchUpAsksTheLeader(t *testing.T) {
	small := strings.Repeat("1\n", 25)
	for name, test := range map[string]struct {
		content string
		at20    func(*CatchUp, *replica)
		asked   []uint64
		opened  int
	}{
		"at both ends":       {small, func(*CatchUp, *replica) {}, []uint64{0, 40}, 1},
		"in doubt":           {small, func(c *CatchUp, _ *replica) { c.Doubt() }, []uint64{0, 20, 40}, 1},
		"after a wait":       {small, func(*CatchUp, *replica) { time.Sleep(ConfirmedFor) }, []uint64{0, 20, 40}, 1},
		"after a trim":       {small, func(_ *CatchUp, r *replica) { r.first = 10 }, []uint64{0, 30, 40}, 2},
		"at the tail seen":   {small, func(_ *CatchUp, r *replica) { r.content += small }, []uint64{0, 40, 60, 90}, 2},
		"for a last message": {small[:30] + strings.Repeat("1", 30) + "\n", func(*CatchUp, *replica) {}, []uint64{0, 30}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, r := new(CatchUp), &replica{content: test.content}
			for from := uint64(0); from < uint64(len(r.content)); {
				if from == 20 {
					test.at20(c, r)
				}
				page, err := c.Read(t.Context(), r, "v1/a", ReadRequest{From: stream.Offset{Position: from, Incarnation: 1}, Max: 10})
				if err != nil {
					t.Fatal(err)
				}
				from = page.Next
				page.Release()
			}
			c.Close()
			if !slices.Equal(r.asked, test.asked) || r.opened != test.opened || r.open != 0 {
				t.Errorf("%s: asked at %v, opened %d sources, and left %d open", name, r.asked, r.opened, r.open)
			}
		})
	}
}
