package seek_test

import (
	"testing"

	"ursula/core/client/seek"
	"ursula/core/stream"
)

// history returns one in which each incarnation has ten bytes, and the last has all others.
func history(incarnations ...uint64) (h *stream.OffsetHistory) {
	for i, incarnation := range incarnations {
		h = &stream.OffsetHistory{To: uint64(10 * (i + 1)), Incarnation: incarnation, Before: h}
	}
	h.To = stream.MaxOffset
	return h
}

func probeOf(info *stream.Info, requests *int) seek.Probe {
	return func(text string) (string, bool) {
		*requests++
		o, _ := stream.ParseOffset(text)
		if info.Check(o) != nil {
			return info.Resume(o).String(), true
		}
		return info.At(min(info.Resolve(o).Position+1, info.Tail)).String(), false
	}
}

func TestRewindFindsTheOffsetOfEveryRetainedPosition(t *testing.T) {
	const migrated = stream.MigratedFloor
	for name, info := range map[string]stream.Info{
		"plain":                {ID: 7},
		"renewed":              {ID: 7, History: history(7, 1<<33, 1<<34, 1<<35)},
		"trimmed":              {ID: 7, History: history(7, 1<<33, 1<<34, 1<<35), First: 15},
		"fork":                 {ID: 9, History: &stream.OffsetHistory{To: 20, Incarnation: 7}},
		"migrated and renewed": {ID: 1, History: history(stream.LegacyIncarnation, migrated+1, migrated+2), First: 3},
	} {
		info.Tail = 35
		first, tail := info.At(info.First).String(), info.At(info.Tail).String()
		for position := info.First; position <= info.Tail; position++ {
			var requests int
			text := seek.Rewind(first, tail, info.Tail-position, probeOf(&info, &requests))
			got, _ := stream.ParseOffset(text)
			if !info.Resolve(got).Same(info.At(position)) || seek.Position(text, tail) != position {
				t.Errorf("%s: position %d has the offset %s, want %s", name, position, text, info.At(position))
			}
			if name == "plain" && requests > 0 || position > 30 && requests > 1 {
				t.Errorf("%s: position %d took %d requests", name, position, requests)
			}
		}
	}
}

func TestRewindEndsWhateverTheServerAnswers(t *testing.T) {
	first, tail := stream.Offset{Incarnation: 7}.String(), stream.Offset{Position: 35, Incarnation: 9}.String()
	want := stream.Offset{Position: 30, Incarnation: 9}.String()
	for _, next := range []string{"", "other", first, tail} {
		if got := seek.Rewind(first, tail, 5, func(string) (string, bool) { return next, true }); got != want {
			t.Errorf("after answers with %q: %s, want %s", next, got, want)
		}
	}
}
