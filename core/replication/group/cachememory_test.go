package group

import (
	"bytes"
	"fmt"
	"testing"

	"ursula/core/stream"
)

// withLists returns a group with one stream, and some cold objects and releases.
func withLists(t *testing.T, objects, releases int) *stream.Machine {
	m := stream.NewMachine(0)
	apply := func(c stream.Command) stream.Result {
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return r
	}
	id := apply(stream.Command{Op: stream.OpCreate, Name: "v1/s", Data: make([]byte, 1000), Expiry: stream.Forever()}).Info.ID
	for i := range uint64(objects) {
		ranges := []stream.FlushedRange{{Name: "v1/s", ID: id, From: i, To: i + 1}}
		apply(stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{Object: i + 1, Ranges: ranges}})
	}
	for i := range releases {
		f := &stream.Fork{Source: "v1/source", SourceID: 1, Ref: fmt.Sprint(i)}
		apply(stream.Command{Op: stream.OpCreate, Name: "v1/fork", Expiry: stream.Forever(), Fork: f})
		apply(stream.Command{Op: stream.OpAbandon, Name: "v1/fork", Ref: f.Ref})
	}
	return m
}

// TestObjectsAndReleasesStopNoNode checks the two amounts that are compared with a node's ceiling.
func TestObjectsAndReleasesStopNoNode(t *testing.T) {
	const count, rangeBytes = 500, 32
	for what, m := range map[string]*stream.Machine{"objects": withLists(t, count, 0), "releases": withLists(t, 0, count)} {
		share := cacheShare{cache: NewCache(nil, 1000)}
		share.count(m)
		var stored bytes.Buffer
		if _, err := m.Freeze().WriteTo(&stored); err != nil {
			t.Fatal(err)
		}
		var reading int64
		index := &stream.Index{Batch: 1000, Fits: func(_, state int64) error {
			reading = max(reading, state)
			return nil
		}}
		if _, err := index.ReadSnapshot(&stored); err != nil {
			t.Fatal(err)
		}
		if running := share.cache.Memory(); max(running, reading) > 2*stream.EntryBytes+count*rangeBytes {
			t.Errorf("%d %s count as %d bytes, and as %d while a snapshot is read", count, what, running, reading)
		}
		if lists := share.cache.ListMemory(); lists < count*100 {
			t.Errorf("%d %s are reported as %d bytes", count, what, lists)
		}
	}
}
