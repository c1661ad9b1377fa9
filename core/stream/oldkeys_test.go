package stream

import (
	"math"
	"testing"
)

func TestBulkChangesRemoveOldKeysWithFewLookups(t *testing.T) {
	const streams = 600
	for _, every := range []int{1, 3, 10} {
		m, _ := idleGroup(t, streams)
		m.streams.index.Batch = 8
		before := m.Freeze()
		before.streams.Scan(func(_ Name, s *state) bool {
			if s.expiry.ExpiresAt%int64(1000*every) == 0 {
				m.mutable(s).expiry = Forever()
			}
			return m.spillBatch() == nil
		})
		before.Release()
		gets := 0
		for _, table := range m.streams.index.Tables.(*memoryTables).all {
			gets += table.gets
		}
		if every < aheadPerEntry && gets > 0 {
			t.Errorf("one in %d streams: %d lookups", every, gets)
		}
		spillNow(t, m, SpillOptions{Published: math.MaxUint64, Rewrite: true})
		deadlines := 0
		for _, r := range oldestTable(m).rows {
			if r.key[0] == keyDeadline {
				deadlines++
			}
		}
		if want := streams - streams/every; deadlines != want {
			t.Errorf("one in %d streams: %d keys of deadlines, want %d", every, deadlines, want)
		}
	}
}
