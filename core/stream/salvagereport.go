package stream

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// This file ends a Salvage, and tells the user what is lost.

// Salvaged reports the outcome of a Salvage.
type Salvaged struct {
	Repaired []string // damaged files whose entries are all recovered
	Losses   []error
	// LacksEntries means that entries of the index are lost without a substitute. If they are only
	// reference rows, Losses is empty, but the machine still cannot serve as a Fallback.
	LacksEntries bool
	// Unconfirmed lists the streams whose incarnation may differ from the original; pass them to
	// Renew with AllOffsets.
	Unconfirmed []Name
}

// Finish ends the replay, and reports what was lost. It also removes each stream snapshot whose
// description or content was lost (see dropUnpaired). Call Finish after the last command of the log
// is replayed, and then call Machine.Settle.
func (v *Salvage) Finish() (*Salvaged, error) {
	out := new(Salvaged)
	if v.index == nil {
		out.Repaired = v.repaired
		return out, nil
	}
	lose := func(format string, args ...any) { out.Losses = append(out.Losses, fmt.Errorf(format, args...)) }
	if v.to == 0 {
		out.LacksEntries = true
		v.listGaps(lose)
	}
	v.listFrozen(lose)
	out.Unconfirmed = v.listCreated(lose)
	out.Losses = append(out.Losses, v.m.dropAllUnpaired()...)
	if len(out.Losses) == 0 {
		out.Repaired = v.repaired
	}
	return out, errors.Join(v.index.err, v.m.Err())
}

// listFrozen calls lose for each user's stream whose commands the replay has skipped.
func (v *Salvage) listFrozen(lose func(format string, args ...any)) {
	for _, name := range slices.Sorted(maps.Keys(v.frozen)) {
		_, exists := v.m.streams.Get(name)
		if !v.frozen[name] || name.isInternal() || v.m.CheckName(name) != nil {
			continue
		}
		if exists {
			lose("stream %q: its last changes: the journal has some, but not the state that they continue", name)
		} else {
			lose("stream %q, if it existed: the journal has changes of it, but not the state that they continue", name)
		}
	}
}

// listCreated calls lose for the losses of streams that were created after a guess about the
// incarnation counter. It returns the streams whose incarnation is still unconfirmed.
func (v *Salvage) listCreated(lose func(format string, args ...any)) (unconfirmed []Name) {
	for _, name := range slices.Sorted(maps.Keys(v.created)) {
		id := v.created[name]
		if _, exists := v.m.incarnation(name, id); !exists {
			continue
		}
		if v.refused[name] {
			lose("stream %q: a trim or a snapshot of it", name)
		}
		if !v.unconfirmed() || id <= v.confirmed {
			continue
		}
		unconfirmed = append(unconfirmed, name)
		if v.isAssumed(name) {
			lose("stream %q: its offsets, and its beginning if it existed before the journal's request to create it", name)
		} else {
			lose("stream %q: its offsets, but none of its bytes", name)
		}
	}
	return unconfirmed
}

// listGaps reports each range of stream names in which the damaged index may have lost the newest
// entry of a stream. It calls lose with one message per range, or with one general message if no
// gap explains why the entries do not match their checksum.
func (v *Salvage) listGaps(lose func(format string, args ...any)) {
	explained := false
	for _, r := range v.index.remains {
		if r == nil {
			continue
		}
		for i := range r.Gaps {
			after, before, ok := r.Gaps[i].names()
			switch {
			case !ok:
				continue
			case after == "" || after.Stem() != before.Stem():
				names := "streams"
				if after != "" {
					names += fmt.Sprintf(" after %q", after.Stem())
				}
				lose("%s may be missing, outdated, or back after a deletion: %s is damaged",
					names+DescribeEnd(before), r.File)
			case v.mayLackContent(after, before):
				lose("stream %q: its snapshot, fold or inherited bytes may be missing or outdated: %s is damaged",
					before.owner(), r.File)
			}
			explained = true
		}
	}
	if !explained {
		lose("streams may be missing, outdated, or back after a deletion: the index does not match its checksum")
	}
}

// mayLackContent reports whether an internal stream with bytes may be lost between two names of the
// same stem. All other entries between them are reference rows, which Reconcile rebuilds.
func (v *Salvage) mayLackContent(after, before Name) bool {
	stem := after.Stem()
	for _, name := range []Name{stem.Fold(), stem.Snapshot(), stem[:len(stem)-1].forkCopy()} {
		if after < name && name < before && v.index.mayLack(name) {
			return true
		}
	}
	return false
}

// DescribeEnd describes the end of a range of entries that sort before a name, for a report to
// users. It never shows the name of an internal stream. The result begins with a space, or is empty
// if the name is.
func DescribeEnd(before Name) string {
	switch {
	case before == "":
		return ""
	case before == before.Stem():
		return fmt.Sprintf(" before %q", before)
	}
	// A stream's entry precedes those of its internal streams.
	return fmt.Sprintf(" up to and including %q", before.Stem())
}
