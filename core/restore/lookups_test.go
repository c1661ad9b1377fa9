package restore_test

import (
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// A lookup costs several times as much as a step of a scan. Only the entries that a pass finds
// cached may need one.
func TestPassesOverAllStreamsNeedFewLookups(t *testing.T) {
	const streams, now = 1000, 7
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "/scratch", Scratch: true})
	defer tables.Close()
	m := stream.NewMachine(0)
	m.UseIndex(&stream.Index{Tables: tables, Batch: 16})
	for i := range streams {
		c := &stream.Command{Op: stream.OpCreate, Name: name(i), Expiry: stream.Forever(), ContentType: stream.DefaultContentType, Now: 1}
		r, _ := m.Apply(c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	spill := m.BeginSpill(stream.SpillOptions{})
	if err := spill.Write(); err != nil {
		t.Fatal(err)
	}
	m.EndSpill(spill)

	stream.Reconcile([]*stream.Machine{m}, func(stream.Name) int { return 0 }, now)
	m.Renew(1<<40, nil, 0)
	resumed := 0
	m.Each("", now, func(info stream.Info) bool {
		if info.Touched == now {
			resumed++
		}
		return true
	})
	stats := tables.Stats()
	if lookups := stats.Reads.Load(); lookups > streams/5 || resumed != streams || m.Err() != nil {
		t.Errorf("%d lookups for %d of %d streams: %v", lookups, resumed, streams, m.Err())
	}
}
