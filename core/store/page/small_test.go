package page_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// slow takes a second for each read.
type slow struct{ *planner }

func (s slow) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	plan, err := s.planner.Plan(ctx, r)
	plan.Objects = s
	return plan, err
}

func (s slow) ReadSpan(ctx context.Context, at stream.Cold, length int) (*cold.Bytes, error) {
	time.Sleep(time.Second)
	return s.planner.ReadSpan(ctx, at, length)
}

// TestSmallObjectsAreReadInParallel reads one piece from a hundred objects, in simulated time.
func TestSmallObjectsAreReadInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end := objectsOf(2, 100)
		var want string
		var ends []uint64
		for i := range uint64(100) {
			s.objects[i] = fmt.Sprintf("%02d", i)
			want, ends = want+s.objects[i], append(ends, 2*i+1, 2*i+2)
		}
		r, began := page.Reader{Planner: slow{s}, PieceBytes: 1000, Records: true}, time.Now()
		piece, err := r.Piece(t.Context(), page.Range{Name: "s", To: end})
		if got := string(bytes.Join(piece.Parts, nil)); err != nil || got != want || !slices.Equal(piece.Ends, ends) {
			t.Errorf("got %q with the ends %d, %v", got, piece.Ends, err)
		}
		if rounds := int(time.Since(began) / time.Second); rounds != 25 {
			t.Errorf("%d rounds of reads, want 25", rounds)
		}
	})
}

// objectsOf is a stream of objects with so many bytes each.
func objectsOf(size, objects int) (s *planner, end uint64) {
	s = &planner{objects: make(map[uint64]string)}
	var spans []stream.Span
	for i := range uint64(objects) {
		s.objects[i] = strings.Repeat("x", size)
		spans = append(spans, stream.Span{From: end, To: end + uint64(size), Cold: &stream.Cold{Object: i}})
		end += uint64(size)
	}
	s.spans = map[stream.Name][]stream.Span{"s": spans}
	return s, end
}
