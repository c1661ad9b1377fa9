package cold

import (
	"context"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// protectionRetry is how long an object that may repair damage is kept before it is examined again.
const protectionRetry = 5 * time.Minute

// protection is what a leader remembers about the objects that it keeps because they may repair damage.
type protection struct {
	term     uint64          // in which the losses were accepted
	accepted []string        // keys of damaged objects that an operator has given up
	kept     map[string]bool // by key; at most the group's garbage and orphans
}

// damaged returns the sorted keys of the objects on the list of damage that the group references, except those whose loss
// is accepted.
func (r *replica) damaged() (keys []string) {
	for _, n := range r.Damage() {
		if id, ok := coldobject.ParseKey(n.Key); ok && r.Refers(id.In(r.ID())) {
			keys = append(keys, n.Key)
		}
	}
	p := &r.protection
	if len(p.accepted) > 0 && p.term != r.Term() {
		p.accepted = nil
	}
	// An object that is repaired can be damaged again.
	p.accepted = slices.DeleteFunc(p.accepted, func(key string) bool { return !slices.Contains(keys, key) })
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool {
		return slices.Contains(p.accepted, key) || r.gate.Accepts(key)
	})
}

// acceptDamage ends the protection that the damage now on the list causes.
func (r *replica) acceptDamage() {
	keys := r.damaged()
	if len(keys) == 0 {
		return
	}
	r.log.Warn("an operator gives up damaged objects; their older copies are deleted", "group", r.ID(), "objects", len(keys))
	r.protection = protection{term: r.Term(), accepted: append(r.protection.accepted, keys...)}
}

// protects reports whether an unreferenced object must stay, because it may have bytes that the group otherwise has only in
// a damaged object. If so, it postpones the object's deletion. It calls the store only while there is damage.
func (s *sweeper) protects(ctx context.Context, r *replica, key string) bool {
	id, ok := coldobject.ParseKey(key)
	keys := r.damaged()
	if len(keys) == 0 {
		r.protection.kept = nil
	}
	if !ok || len(keys) == 0 {
		return false
	}
	damaged, object := make(map[uint64]bool), id.In(r.ID())
	older := false
	for _, key := range keys {
		bad, _ := coldobject.ParseKey(key)
		damaged[bad.In(r.ID())] = true
		older = older || id.Group < bad.Group || id.Group == bad.Group && id.Object < bad.Object
	}
	state, unlisted := r.Freeze(), len(r.Damage()) >= MaxDamageNotes && len(r.protection.accepted) == 0
	defer state.Release()
	keep := unlisted
	_ = r.jobs.call(func() error {
		switch index, err := (source{s.store, r.ID()}).index(objstore.ReadOnce(ctx), object, 0); {
		case err == nil:
			keep = keep || mayRepair(index, state, damaged, older) || state.Err() != nil
		case !IsLost(err):
			keep = true
		case isCorrupt(err):
			keep = keep || older
		}
		return nil
	})
	if !keep {
		delete(r.protection.kept, key)
		return false
	}
	if r.protection.kept == nil {
		r.protection.kept = make(map[string]bool)
		r.log.Warn("a group keeps objects that may repair damage; run ursula ctl cold repair", "group", r.ID(), "damaged", keys[0])
	}
	r.protection.kept[key] = true
	if s.manifest == nil {
		r.sweep.moved[object] = time.Now().Add(protectionRetry)
	} else if p := r.published; p != nil && !p.unneeded[key].IsZero() {
		p.unneeded[key] = time.Now().Add(s.inspector.retry())
	}
	return true
}

// mayRepair reports whether an object's index has a range that the state locates in one of the damaged objects. older
// says whether the object is older than one of those.
func mayRepair(index *coldobject.Index, state *stream.Snapshot, damaged map[uint64]bool, older bool) bool {
	shared := older && state.SharedObjects() > 0
	return slices.ContainsFunc(index.Entries(), func(e coldobject.Entry) bool {
		if e.Name == tableName {
			return false
		}
		s := state.Flushed(e.Name)
		if s == nil { // a split may have moved the stream to a group that needs the damaged object
			return shared
		}
		from := s.From
		for _, extent := range s.Extents {
			if s.ID == e.ID && damaged[extent.Object] && from < e.To && e.From < extent.To {
				return true
			}
			from = extent.To
		}
		return false
	})
}
