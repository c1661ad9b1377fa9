package stream

import (
	"slices"
	"testing"
)

// The original frees trimmed bytes while a compaction is in flight, rejects the compaction, and
// deletes its object.
func TestASalvageUndoesACompactionWhoseObjectIsSwept(t *testing.T) {
	add := Command{Op: OpAppend, ContentType: DefaultContentType, Data: []byte("def")}
	trim := func(to uint64) Command { return trimTemplate(MaxGroups, to) }
	flush := func(from, to uint64) Command { return flushTemplate(MaxGroups, from, to) }
	// salvageLosing writes the objects 1 and 2 itself.
	sweep := func(objects ...uint64) Command { return Command{Op: OpSweep, Objects: objects} }
	for name, commands := range map[string][]Command{
		"rejected":                 {trim(1), flush(0, 6), sweep(4)},
		"a flush precedes a sweep": {trim(1), flush(0, 6), add, flush(6, 9), sweep(4)},
		"a trim precedes a sweep":  {trim(1), flush(0, 6), trim(4), sweep(1, 4)},
		"compacted again":          {trim(1), flush(0, 6), flush(1, 6), sweep(1, 3, 4)},
		"accepted":                 {flush(0, 6), trim(1), sweep(1, 3)},
	} {
		t.Run(name, func(t *testing.T) {
			commands := slices.Concat(releaseAll(), []Command{add, flush(3, 6)}, commands)
			got, want, losses := salvageLosing(t, template.refRow(nthRef(2)), nil, commands, true)
			if checkSameStream(t, got, want); namesTemplate(losses) {
				t.Errorf("listed are %q", losses)
			}
		})
	}
	t.Run("the trim is skipped", func(t *testing.T) {
		commands := slices.Concat(releaseAll(), []Command{
			add, flush(3, 6), appendToBoth(), trim(1), flush(0, 6), sweep(4),
		})
		got, _, losses := salvageLosing(t, neighbor, nil, commands, true)
		if got.Bytes != "abcdef" || !namesTemplate(losses) {
			t.Errorf("got %q; listed are %q", got.Bytes, losses)
		}
	})
}

func TestAnUndoneCompactionKeepsTheEndsOfItsRange(t *testing.T) {
	old := compacted{from: 10, ranges: []coldRange{{20, 1, 100, 2}, {30, 2, 200, 4}, {40, 3, 300, 6}, {50, 4, 400, 8}}}
	got := old.earlierLocations(23, coldRange{35, 9, 13, 5})
	if want := []coldRange{{30, 2, 203, 4}, {35, 3, 300, 5}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
