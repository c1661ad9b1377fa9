package wake_test

import (
	"errors"
	"testing"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

func at(incarnation, position uint64) stream.Offset {
	return stream.Offset{Position: position, Incarnation: incarnation}
}

func TestFollow(t *testing.T) {
	info := stream.Info{ID: 5, Base: 10, Tail: 30}
	for _, c := range []struct {
		name             string
		link             wake.Link
		exists, selected bool
		want             wake.Link
		keep             bool
	}{
		{"same stream", wake.Link{Stream: 5, Acked: at(5, 20)}, true, true, wake.Link{Stream: 5, Acked: at(5, 20)}, true},
		{"awaited stream", wake.Link{Explicit: true}, true, false, wake.Link{Explicit: true, Stream: 5, Acked: at(5, 10)}, true},
		{"still awaited", wake.Link{Explicit: true}, false, false, wake.Link{Explicit: true}, true},
		{"gone", wake.Link{Stream: 5, Acked: at(5, 20)}, false, true, wake.Link{}, false},
		{"gone and named", wake.Link{Stream: 5, Acked: at(5, 20), Explicit: true}, false, true, wake.Link{Stream: 5, Acked: at(5, 20), Explicit: true}, true},
		{"back and named", wake.Link{Stream: 5, Acked: at(5, 20), Explicit: true}, true, false, wake.Link{Stream: 5, Acked: at(5, 20), Explicit: true}, true},
		{"successor", wake.Link{Stream: 4, Acked: at(4, 20)}, true, true, wake.Link{Stream: 5, Acked: at(5, 10)}, true},
		{"successor of a named one", wake.Link{Stream: 4, Acked: at(4, 20), Explicit: true}, true, false, wake.Link{Stream: 5, Acked: at(5, 10), Explicit: true}, true},
		{"successor that nobody selects", wake.Link{Stream: 4}, true, false, wake.Link{}, false},
	} {
		got, keep := c.link.Follow(info, c.exists, c.selected)
		if keep != c.keep || keep && got != c.want {
			t.Errorf("%s: %+v %v, want %+v %v", c.name, got, keep, c.want, c.keep)
		}
	}
}

// A group may lose the end of its log while the subscription's group keeps its own.
func TestFollowMovesACursorOutOfLostBytes(t *testing.T) {
	renewed := stream.Info{ID: 5, Tail: 30, History: &stream.OffsetHistory{
		To: stream.MaxOffset, Incarnation: 9, Before: &stream.OffsetHistory{To: 10, Incarnation: 5},
	}}
	for _, c := range []struct {
		info         stream.Info
		cursor, want stream.Offset
	}{
		{renewed, at(5, 20), at(5, 10)},
		{renewed, at(5, 7), at(5, 7)},
		{renewed, at(9, 20), at(9, 20)},
		{stream.Info{ID: 5, Tail: 10}, at(9, 20), at(9, 20)}, // from a replica that lags
	} {
		if got, _ := (wake.Link{Stream: 5, Acked: c.cursor}).Follow(c.info, true, true); got.Acked != c.want {
			t.Errorf("the cursor %s moves to %s, want %s", c.cursor, got.Acked, c.want)
		}
	}
}

func TestAck(t *testing.T) {
	view := wake.View{Path: "a", Stream: 3, Acked: at(3, 5), Info: stream.Info{ID: 3, Tail: 9}}
	for position, valid := range map[uint64]bool{4: false, 5: true, 7: true, 9: true, 10: false} {
		link, err := view.Ack(at(3, position))
		switch {
		case valid && (err != nil || link.Acked != at(3, position)):
			t.Errorf("ack of %d: %+v, %v", position, link, err)
		case !valid && (!errors.Is(err, wake.ErrInvalidOffset) || link.Acked != at(3, 5)):
			t.Errorf("ack of %d: %+v, %v", position, link, err)
		}
	}
}

func TestAckOfAnotherStreamIsRefused(t *testing.T) {
	view := wake.View{Path: "a", Stream: 3, Acked: at(3, 5), Info: stream.Info{ID: 3, Tail: 9}}
	if link, err := view.Ack(at(2, 7)); !errors.Is(err, wake.ErrInvalidOffset) || link.Acked != at(3, 5) {
		t.Errorf("%+v, %v", link, err)
	}
}

func TestBackoff(t *testing.T) {
	for _, c := range []struct {
		failed         int
		low, mid, high int64
	}{{1, 800, 1000, 1200}, {2, 1600, 2000, 2400}, {6, 25_600, 32_000, 38_400}, {7, 48_000, 60_000, 72_000}, {1 << 40, 48_000, 60_000, 72_000}} {
		for draw, want := range map[float64]int64{0: c.low, 0.5: c.mid, 1: c.high} {
			if got := wake.Backoff(c.failed, draw); got < want-1 || got > want+1 {
				t.Errorf("Backoff(%d, %v) = %d, want %d", c.failed, draw, got, want)
			}
		}
	}
}
