package wake_test

import (
	"testing"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

func TestAMarkCoversOnlyTheAcknowledgedBytes(t *testing.T) {
	const id, renewed, other = 4096, 1 << 40, 8192
	job := stream.Info{Name: "v1/job", ID: id, Tail: 8, Closed: true}
	migrated := stream.Info{Name: "v1/a", ID: 1, Tail: 8, Closed: true, History: stream.LegacyHistory()}
	fork := stream.Info{Name: "v1/fork", ID: other, Base: 8, Tail: 8, Closed: true, History: &stream.OffsetHistory{To: 8, Incarnation: id}}
	restored := func(at, tail uint64) stream.Info {
		past := &stream.OffsetHistory{To: stream.MaxOffset, Incarnation: renewed, Before: &stream.OffsetHistory{To: at, Incarnation: id}}
		return stream.Info{Name: job.Name, ID: id, Tail: tail, History: past}
	}
	for name, c := range map[string]struct {
		marked, now stream.Info
		needed      bool
		acked       uint64
	}{
		"finished":                  {job, job, false, 8},
		"recreated":                 {job, stream.Info{Name: job.Name, ID: other, Tail: 8}, true, 0},
		"restored whole":            {job, restored(8, 8), false, 8},
		"restored in part":          {job, restored(5, 5), false, 5},
		"grown after a restore":     {job, restored(5, 8), true, 5},
		"finished after a restore":  {restored(5, 8), restored(5, 8), false, 8},
		"migrated":                  {migrated, migrated, false, 8},
		"migrated in another group": {migrated, stream.Info{Name: "v1/b", ID: 1, Tail: 8, History: stream.LegacyHistory()}, true, 0},
		"renewed alike":             {restored(5, 8), stream.Info{Name: "v1/b", ID: other, Tail: 8, History: restored(0, 8).History}, true, 0},
		"source of a finished fork": {fork, job, true, 0},
		"fork of a finished source": {job, stream.Info{Name: fork.Name, ID: other, Base: 8, Tail: 9, History: fork.History}, true, 8},
	} {
		blocks := wake.Blocks{}
		blocks.Add(wake.MarkAt(c.marked, c.marked.Tail))
		link, needed := blocks.Link(c.now.Name.Path(), c.now)
		if needed != c.needed || link.Acked != c.now.At(c.acked) {
			t.Errorf("%s: needed %v, cursor %s; want %v at %d", name, needed, link.Acked, c.needed, c.acked)
		}
	}
}
