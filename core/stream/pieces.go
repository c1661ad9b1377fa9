package stream

import (
	"slices"

	"ursula/core/base/invariants"
)

// From feature.FlushPieces on, several commands can record the ranges of one cold object, so that
// no log entry's work grows with the object. All of these pieces but the last have Flush.More.
//
// Between its pieces the object is unfinished. The group then holds a reference to it, like that of
// a child group (see sharedObjects), so the object stays even if no stream uses it. For example:
//
//  1. A piece with More records stream a in object 7.
//  2. Stream a is deleted. Without the group's reference, object 7 would now be garbage.
//  3. The last piece records stream b in object 7, and gives up the group's reference.
//
// So whether a range is accepted depends only on its own stream, as it does with a single command.
// If the last piece never comes, the flush of any later object finishes this one. A group thus has
// at most one unfinished object, which is its newest.

const (
	// PieceRanges is the usual limit on the ranges of a piece. It is well above the number of
	// commands in a log entry, so that flushes clean streams faster than clients can write to them.
	PieceRanges = 4096
	// pieceLookups limits the streams of a piece that a replica may have to read from its index.
	pieceLookups = 256
)

// NextPiece divides a flush into the piece to propose next, which has at most maxRanges ranges, and
// the rest. The rest is empty unless piece.More is set. NextPiece does not read the index.
func (m *Machine) NextPiece(f Flush, maxRanges int) (piece, rest Flush) {
	n := m.fittingRanges(f.Ranges[:min(len(f.Ranges), maxRanges)])
	if n == len(f.Ranges) {
		return f, Flush{}
	}
	piece = Flush{Object: f.Object, Size: f.Size, Ranges: f.Ranges[:n], More: true}
	rest = Flush{Object: f.Object, Size: f.Size, Ranges: f.Ranges[n:]}
	piece.Divisions, rest.Divisions = divisionsAtEnds(piece.Ranges, f.Divisions)
	return piece, rest
}

// fittingRanges returns how many of the first ranges need at most pieceLookups lookups. A stream
// with unflushed bytes needs none, because every replica keeps its entry in memory.
func (m *Machine) fittingRanges(ranges []FlushedRange) int {
	lookups := 0
	for i, r := range ranges {
		if i > 0 && r.Name == ranges[i-1].Name {
			continue
		}
		if s, cached := m.streams.cached(r.Name); cached && s.unflushed() > 0 {
			continue
		}
		if lookups == pieceLookups {
			return i
		}
		lookups++
	}
	return len(ranges)
}

// divisionsAtEnds separates the divisions at which one of the ranges starts or ends from the
// others.
func divisionsAtEnds(ranges []FlushedRange, divisions []Division) (atEnds, others []Division) {
	if len(divisions) == 0 {
		return nil, nil
	}
	type end struct {
		name     Name
		position uint64
	}
	ends := make(map[end]bool, 2*len(ranges))
	for _, r := range ranges {
		ends[end{r.Name, r.From}], ends[end{r.Name, r.To}] = true, true
	}
	for _, d := range divisions {
		if ends[end{d.Name, d.At.Position}] {
			atEnds = append(atEnds, d)
		} else {
			others = append(others, d)
		}
	}
	return atEnds, others
}

// beginObject adds a new object to the state as the unfinished one.
func (m *Machine) beginObject(f *Flush) {
	if m.unfinished() != 0 {
		invariants.Mark("stream: the last piece of an object never comes")
		m.finishObject()
	}
	m.lastObject = f.Object
	tree(&m.objects).Set(f.Object, object{sharers: 1, size: f.Size, since: m.logIndex})
	m.shared = append(slices.Clip(m.shared), sharedObjects{m.Group(), []uint64{f.Object}})
}

// finishObject gives up the group's own reference to its unfinished object, which becomes garbage
// if nothing else references it.
func (m *Machine) finishObject() { m.unshare(m.Group(), map[uint64]bool{m.unfinished(): true}) }

// unfinished returns the object that awaits further pieces, or 0.
func (m *Machine) unfinished() uint64 { return unfinishedIn(m.shared, m.Group()) }

// Unfinished returns the object that awaits further pieces, or 0. If they will not come, the leader
// must commit a later flush, or the object would stay even after its streams are deleted.
func (s *Snapshot) Unfinished() uint64 { return unfinishedIn(s.shared, s.group()) }

func (s *Snapshot) group() uint32 { return uint32(s.counters[0] % MaxGroups) }

func unfinishedIn(shared []sharedObjects, group uint32) uint64 {
	for _, l := range shared {
		if l.group == group && len(l.objects) > 0 {
			return l.objects[0]
		}
	}
	return 0
}
