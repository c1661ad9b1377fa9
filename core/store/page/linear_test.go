package page_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"ursula/core/store/page"
)

// endCounter counts the record ends that plans have. Through an edge, each of them crosses the
// network.
type endCounter struct {
	page.Planner
	ends int
}

func (c *endCounter) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	plan, err := c.Planner.Plan(ctx, r)
	c.ends += len(plan.Ends)
	return plan, err
}

const edgePiece = 256 << 10

// readRecords reads a stream of one-byte records as a bootstrap does, and returns how many ends
// were planned.
func readRecords(tb testing.TB, records int) int {
	counter := &endCounter{Planner: bytewise(strings.Repeat("x", records))}
	r := page.Reader{Planner: counter, PieceBytes: edgePiece, Records: true}
	for at := uint64(0); at < uint64(records); {
		piece, err := r.Piece(tb.Context(), page.Range{Name: "s", From: at, To: uint64(records)})
		if err != nil || piece.Size() != uint64(len(piece.Ends)) {
			tb.Fatalf("at %d: %d bytes, %d ends, %v", at, piece.Size(), len(piece.Ends), err)
		}
		at += piece.Size()
	}
	return counter.ends
}

func TestRecordEndsArePlannedAboutOnce(t *testing.T) {
	for _, records := range []int{100_000, 1_000_000} {
		if planned := readRecords(t, records); planned > records+edgePiece {
			t.Errorf("%d ends were planned for %d records", planned, records)
		}
	}
}

func BenchmarkTinyRecords(b *testing.B) {
	for _, records := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(records), func(b *testing.B) {
			for b.Loop() {
				readRecords(b, records)
			}
		})
	}
}
