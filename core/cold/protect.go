package cold

import (
	"context"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// protectionRetry is how long an object that may repair damage is kept before it is checked again.
const protectionRetry = 5 * time.Minute

// protection is what a leader remembers about the objects that it keeps because they may repair
// damage.
type protection struct {
	term     uint64          // term in which the losses were accepted
	accepted []string        // keys of damaged objects that an operator has given up
	kept     map[string]bool // by key; at most the group's garbage and orphans
}

// listed returns the sorted keys of the objects on a group's list of damage that the group
// references. Older objects cannot repair one that only backups need, so it protects nothing.
func listed(g Group) (keys []string) {
	for _, n := range g.Damage() {
		if StreamsNeed(g, n.Key) {
			keys = append(keys, n.Key)
		}
	}
	return keys
}

// heirs returns the node's replicas whose streams may have older copies in the group's objects: the
// group's own, and those of the groups that may have been split from it.
func (r *replica) heirs() []Group {
	heirs := []Group{r.Group}
	for _, other := range r.set.all {
		if other.ID() > r.ID() {
			heirs = append(heirs, other.Group)
		}
	}
	return heirs
}

// damaged returns the sorted keys of the listed objects of the group, its heirs and its descendants
// on other nodes, except those whose loss is accepted.
func (r *replica) damaged() []string {
	keys := r.remoteDamage()
	for _, g := range r.heirs() {
		keys = append(keys, listed(g)...)
	}
	slices.Sort(keys)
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

// protects reports whether an unreferenced object must stay, because it may have bytes that the
// group or an heir otherwise has only in a damaged object. If so, it postpones the object's
// deletion. It calls the store only while there is damage. The caller has checked r.knowsDamage.
func (s *sweeper) protects(ctx context.Context, r *replica, key string) bool {
	id, ok := coldobject.ParseKey(key)
	keys := r.damaged()
	if len(keys) == 0 {
		r.protection.kept = nil
	}
	if !ok || len(keys) == 0 {
		return false
	}
	object := id.In(r.ID())
	keep := ListIsIncomplete(r.Damage()) && len(r.protection.accepted) == 0
	// Another node's notes have no ranges, so they protect the bytes of every stream that has
	// moved.
	remote := slices.ContainsFunc(r.remoteDamage(), func(key string) bool {
		_, found := slices.BinarySearch(keys, key)
		return found
	})
	// The same holds for damage that an heir could not record.
	remote = remote || len(r.protection.accepted) == 0 && slices.ContainsFunc(r.heirs(), func(g Group) bool {
		return ListIsIncomplete(g.Damage())
	})
	moved := func(e coldobject.Entry) bool { return e.Name != tableName && r.Moved(e.Name) }
	var stakes []stake
	for _, g := range r.heirs() {
		if at := stakeOf(g, keys, id); len(at.damaged) > 0 {
			// The other groups need not be relatives, so only their ranges count.
			at.older = at.older && g == r.Group
			at.state = g.Freeze()
			defer at.state.Release()
			stakes = append(stakes, at)
		}
	}
	_ = r.jobs.call(func() error {
		switch index, err := (source{s.store, r.ID()}).index(objstore.ReadOnce(ctx), object, 0); {
		case err == nil:
			keep = keep || remote && slices.ContainsFunc(index.Entries(), moved)
			keep = keep || slices.ContainsFunc(stakes, func(at stake) bool {
				return mayRepair(index, at.state, at.damaged, at.older) || at.state.Err() != nil
			})
		case !manifest.IsLost(err):
			keep = true
		case coldobject.IsCorrupt(err):
			keep = keep || remote || slices.ContainsFunc(stakes, func(at stake) bool { return at.older })
		}
		return nil
	})
	damaged := r.damaged()
	if keep && len(damaged) == 0 {
		return true // a scrub may have accepted the loss during the read, so postpone nothing
	}
	// The index was not compared with damage that was listed during the read.
	keep = keep || slices.ContainsFunc(damaged, func(key string) bool {
		_, compared := slices.BinarySearch(keys, key)
		return !compared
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
	} else if p := r.published; p != nil {
		p.postpone(key, time.Now().Add(s.gateChecker.retry()), causeDamage)
	}
	return true
}

// stake is the damage of one group, for comparison with an unreferenced object.
type stake struct {
	damaged map[uint64]bool // by object number within the group
	older   bool            // the unreferenced object is older than one of those
	state   *stream.Snapshot
}

// stakeOf returns a group's share of the damaged objects with the given sorted keys. It does not
// set the state.
func stakeOf(g Group, keys []string, id coldobject.ID) stake {
	at := stake{damaged: make(map[uint64]bool)}
	for _, key := range listed(g) {
		if _, found := slices.BinarySearch(keys, key); found {
			bad, _ := coldobject.ParseKey(key)
			at.damaged[bad.In(g.ID())] = true
			at.older = at.older || id.Group < bad.Group || id.Group == bad.Group && id.Object < bad.Object
		}
	}
	return at
}

// mayRepair reports whether an object's index has a range that the state locates in one of the
// damaged objects. older says whether the object is older than one of those.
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
