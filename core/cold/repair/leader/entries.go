package leader

import (
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// streamsOf returns the streams that an object's index names, and that still exist.
func streamsOf(state *stream.Snapshot, index *coldobject.Index) (all []*stream.Stored) {
	entries := index.Entries()
	for i, e := range entries {
		if i > 0 && entries[i-1].Name == e.Name {
			continue
		}
		if st := state.Stored(e.Name); st != nil {
			all = append(all, st)
		}
	}
	return all
}

// entryOf returns the entry of an object's index that has a flushed range, in the place that the
// state says.
func entryOf(index *coldobject.Index, st *stream.Stored, r stream.StoredRange) (coldobject.Entry, bool) {
	e, ok := index.Find(st.Info.Name, r.Offset)
	return e, ok && e.From+r.Offset-e.Offset == r.From.Position && r.To.Position <= e.To
}

// hasRecords reports whether an entry has as many records in a flushed range as the state has
// counted.
func hasRecords(e coldobject.Entry, st *stream.Stored, r stream.StoredRange) bool {
	return !st.Info.Counted || recordsAt(e, r, r.To.Position) == r.To.Records
}

// recordsAt returns the number of records before a position in a flushed range of a stream that
// counts them.
func recordsAt(e coldobject.Entry, r stream.StoredRange, position uint64) uint64 {
	records := r.From.Records
	for range e.Ends(r.From.Position, position) {
		records++
	}
	return records
}
