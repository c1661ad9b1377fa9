package search

import (
	"slices"

	"ursula/core/base/iolock"
	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Replica is a group's state in a data directory. The store there has no checkpoints, so the state
// itself is the witness. It also has the bytes that its node had not flushed yet.
type Replica struct {
	Group   uint32
	Share   slot.Share
	Lineage manifest.Lineage // includes every command that State has applied
	State   *stream.Snapshot

	mu iolock.Mutex // serializes the reads of State
}

// unflushed is bytes of a wanted stream that a replica of its lineage has in no object.
type unflushed struct {
	interval // the proven positions
	chunk    cold.Chunk
	ends     []uint64
	place    string
}

// askReplica adds a replica's entries of the wanted streams as witnesses.
func (q *query) askReplica(s *survey, r *Replica) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	state := &checkpoint{Applied: r.Lineage.Head().Last, Lineage: r.Lineage}
	for _, t := range q.targets {
		if !r.Share.Empty() && !r.Share.HasKey(t.Name.Affinity()) {
			continue
		}
		info, ok := r.State.Info(t.Name)
		flushed := r.State.Flushed(t.Name)
		if !ok || flushed == nil || !t.is(&info) {
			continue
		}
		w := t.addWitness(s, r.Group, &info, flushed, t.Origin.sharesLog(state))
		c := r.State.Unflushed(t.Name)
		if at := (interval{c.From, min(c.To, w.offsets)}); w.ours && !at.empty() {
			t.unflushed = append(t.unflushed, unflushed{at, c, cold.RecordEnds(&c), s.Name})
		}
	}
	return s.wrap(r.State.Err())
}

// takeUnflushed adds the missing bytes that u has.
func (r *result) takeUnflushed(u *unflushed) {
	for _, gap := range r.missing {
		at := gap.clip(u.interval)
		if at.empty() {
			continue
		}
		f := Found{From: at.from, To: at.to, Proof: ByLineage, Place: u.place}
		from := u.chunk.From
		for _, part := range u.chunk.Parts {
			if in := at.clip(interval{from, from + uint64(len(part))}); !in.empty() {
				f.Data = append(f.Data, part[in.from-from:in.to-from]...)
			}
			from += uint64(len(part))
		}
		first, _ := slices.BinarySearch(u.ends, at.from+1)
		last, _ := slices.BinarySearch(u.ends, at.to+1)
		f.Ends = slices.Clone(u.ends[first:last])
		r.found, r.missing = append(r.found, f), r.missing.without(at)
	}
}
