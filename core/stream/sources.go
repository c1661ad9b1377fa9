package stream

// reconciliation looks up the sources of forks during a restore. It caches what forks need of a
// source, because producers and ranges can make its entry too large to decode for each of them.
//
// Call forget for each stream that is removed, or whose fork changes.
type reconciliation struct {
	groups   []*Machine
	groupOf  func(Name) int
	outlines map[Name]*outline
	added    int // bytes that were added to outlines since it was last emptied
}

// outlineMemory is the size, in bytes, at which reconciliation.outlines is emptied.
const outlineMemory = 8 << 20

func newReconciliation(groups []*Machine, groupOf func(Name) int) *reconciliation {
	return &reconciliation{groups: groups, groupOf: groupOf, outlines: make(map[Name]*outline)}
}

// outline is the part of a source's entry that decides the fate of its forks.
type outline struct {
	name         Name
	id           uint64
	deleted      bool
	start, first uint64 // the positions of extraFields
	tail         uint64
	history      *OffsetHistory
	fork         *Fork

	// survives, if known, says whether the source outlasts Reconcile. It saves each fork a walk
	// along its whole chain.
	known, survives bool
}

func (o *outline) memory() int {
	n := 256 + len(o.name)
	if o.fork != nil {
		n += 128 + len(o.fork.Source) + len(o.fork.Ref)
	}
	for p := o.history; p != nil; p = p.Before {
		n += 24
	}
	return n
}

// outlineOf returns the stream that f names as its source, or nil if that is missing.
func (r *reconciliation) outlineOf(f *Fork) *outline {
	o, cached := r.outlines[f.Source]
	if !cached {
		s, ok := r.groups[r.groupOf(f.Source)].streams.Get(f.Source)
		if !ok {
			return nil
		}
		o = &outline{
			name:    s.name,
			id:      s.id,
			deleted: s.deleted,
			start:   s.readExtra().start.Position,
			first:   s.readExtra().first.Position,
			tail:    s.tail,
			history: s.history,
			fork:    s.fork,
		}
		if r.added > outlineMemory {
			clear(r.outlines)
			r.added = 0
		}
		r.outlines[o.name] = o
		r.added += o.memory()
	}
	if o.id != f.SourceID {
		return nil
	}
	return o
}

// forget drops the outlines of a stream and of its private copy, which is removed with it.
func (r *reconciliation) forget(name Name) {
	delete(r.outlines, name)
	delete(r.outlines, name.forkCopy())
}

// source returns a fork's source, or nil if the source is missing or lacks bytes that the fork
// inherits.
func (r *reconciliation) source(fork *state) *outline {
	return r.sourceFrom(fork.fork, fork.readExtra().first.Position)
}

// sourceFrom is like source, but requires only the inherited bytes from position first on.
func (r *reconciliation) sourceFrom(f *Fork, first uint64) *outline {
	o := r.outlineOf(f)
	if o == nil || o.tail < f.At || o.start > first {
		return nil
	}
	// If the source is a trimmed fork, its own check does not cover the bytes that it only passes
	// on.
	if o.fork != nil && first < min(f.At, o.fork.At, o.first) && r.sourceFrom(o.fork, first) == nil {
		return nil
	}
	return o
}
