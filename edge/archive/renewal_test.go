package archive

import (
	"errors"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

// A fold that is made after a suspect start has a higher incarnation than the next append gets.
func TestAnOffsetOfARenewalNeedsANode(t *testing.T) {
	info := stream.Info{ID: 1, Tail: 100, Fold: &stream.Fold{ID: 9, At: 100, Size: 10}}
	for from, want := range map[stream.Offset]error{
		{Position: 120, Incarnation: 5}: errNotYet,
		{Position: 80, Incarnation: 5}:  nil, // of an earlier fold
	} {
		if err := checkCovered(&info, &store.ReadRequest{From: from}); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", from, err, want)
		}
	}
}
