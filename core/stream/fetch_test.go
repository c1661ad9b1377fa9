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

// Each replica loads the streams of a compaction while its log waits, so a lookup more for each
// range would prolong the pause.
func TestAFlushLooksUpEachOfItsStreamsOnce(t *testing.T) {
	const forks, ranges = 20, 3
	m, tables := newChain(t, forks)
	command := Command{Op: OpFlush, Flush: &Flush{Object: 99, Size: 1000}}
	for depth := forks; depth > 0; depth-- {
		for i := range uint64(ranges) {
			command.Flush.Ranges = append(command.Flush.Ranges, FlushedRange{Name: chainName(depth), From: i, To: i + 1})
		}
	}
	before := tables.lookups()
	f := m.FetchEntry(AppendToBatch(BeginBatch(nil), &command))
	if err := f.Read(); err != nil || !m.Admit(f) {
		t.Fatalf("the fetch failed: %v", err)
	}
	m.Apply(&command, nil)
	if n := tables.lookups() - before; n != forks {
		t.Errorf("%d lookups for %d forks", n, forks)
	}
}
