package stream

import "testing"

// A leader loads the streams of a compaction before it proposes it, because appends wait for the
// entry.
func TestAFetchedFlushReadsNoRow(t *testing.T) {
	const streams = 50
	m, flush := flushedIdleGroup(t, streams), &Flush{Object: 99, Size: 1000}
	for i := range streams {
		flush.Ranges = append(flush.Ranges, FlushedRange{Name: numberedName(i), To: 5})
	}
	table := oldestTable(m)
	table.reads = 0
	f := m.FetchFlush(flush)
	if err := f.Read(); err != nil || !m.Admit(f) || table.reads != streams {
		t.Fatalf("the fetch read %d rows, with the error %v", table.reads, err)
	}
	if m.FetchEntry(AppendToBatch(BeginBatch(nil), &Command{Op: OpFlush, Flush: flush})) != nil {
		t.Error("the entry still has to read the index")
	}
}
