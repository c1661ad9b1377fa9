package cold

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Defaults of Manifest.
const (
	DefaultInterval = 5 * time.Minute
	DefaultGrace    = time.Hour
	DefaultRewrite  = 24 * time.Hour
)

// Manifest says how a Flusher describes its groups in the object store, so that they can be read
// and rebuilt without their nodes.
type Manifest struct {
	Interval time.Duration // between checkpoints of a group that changes; 0: DefaultInterval
	Grace    time.Duration // for readers that know the manifest before the present one; 0: DefaultGrace
	// Rewrite is the age at which a full table that has changes after it is replaced; 0: DefaultRewrite. The entry of a deleted
	// stream stays until then, and its digest has up to 63 of the stream's bytes.
	Rewrite time.Duration

	// Outdated is told that the object store has a history that this node lacks although it leads:
	// its disk was rolled back, or the store was restored. The node must stop.
	Outdated func(error)
}

// orDefault returns the settings with defaults for what they leave out, or nil for nil.
func (m *Manifest) orDefault() *Manifest {
	if m == nil {
		return nil
	}
	settled := *m
	settled.Interval = cmp.Or(m.Interval, DefaultInterval)
	settled.Grace = cmp.Or(m.Grace, DefaultGrace)
	settled.Rewrite = cmp.Or(m.Rewrite, DefaultRewrite)
	return &settled
}

// claim is the right to write the manifest of a store.
type claim struct {
	roots objstore.Conditional
	store manifest.Identity
}

// Claimed tells the flusher that the object store is the cluster's own. Until then, if there is a
// manifest, the flusher puts nothing there.
func (f *Flusher) Claimed(roots objstore.Conditional, store manifest.Identity) {
	f.claim.Store(&claim{roots, store})
	f.Kick()
}

// published is what the object store says of a group while this node leads it.
type published struct {
	writer   *manifest.Writer
	term     uint64
	root     manifest.Root
	metadata uint64      // version of the metadata entries that the root has
	base     stream.Base // of the next cut
	current  bool        // the root is of this leadership's state, so it needs no orphans
	due      time.Time

	unproposed []string             // objects for this root or the next that the state never heard of
	unneeded   map[string]time.Time // objects that neither the root nor the state needs, and when they may go

	backups map[manifest.BackupID]*backupPin // what named backups need
}

// lead claims the root of a group, and reports whether this node may write it. Before that
// it must neither write nor delete: another node may still lead.
func (f *Flusher) lead(ctx context.Context, r *replica, term uint64) bool {
	return f.claimRoot(ctx, r, term) == nil
}

// claimRoot is lead with the reason for a failure, which it has handled.
func (f *Flusher) claimRoot(ctx context.Context, r *replica, term uint64) error {
	if r.published != nil && r.published.term == term {
		return nil
	}
	c := f.claim.Load()
	p := &published{
		writer: manifest.NewWriter(c.roots, c.store, r.ID()).WithLineage(r.Lineage), term: term,
		unneeded: make(map[string]time.Time), backups: make(map[manifest.BackupID]*backupPin),
	}
	var err error
	if p.root, err = p.writer.Claim(ctx, term); err != nil {
		f.publishFailed(ctx, r, term, err)
		return err
	}
	p.base.Index = p.root.Applied // 0 without a checkpoint of this history
	r.published, r.scanned, r.scans = p, false, 0
	r.Claimed(ctx, term, p.writer.Replaced())
	return nil
}

// mayFlush reports whether a leader may put objects. It claims the root first, because another
// history has other objects under the same keys. A damaged root, which waits for the operator,
// does not hold up flushes.
func (f *Flusher) mayFlush(ctx context.Context, r *replica) bool {
	if f.manifest == nil {
		return true
	}
	// Copies of a directory claim the first group first, so that one of them gets all groups.
	if first := f.replicas[0]; first != r && !first.rest.Closed(time.Now()) {
		if term := first.Term(); term != 0 {
			f.lead(ctx, first, term)
		}
	}
	term := r.Term()
	if term == 0 || ctx.Err() != nil {
		return false
	}
	err := f.claimRoot(ctx, r, term)
	return err == nil && r.Term() == term || errors.Is(err, manifest.ErrDamaged)
}

// publishFailed starts a pause. A leader that was fenced in its own term, and leads still, has
// an old state.
func (f *Flusher) publishFailed(ctx context.Context, r *replica, term uint64, err error) {
	r.published = nil
	final := errors.Is(err, manifest.ErrFenced) || errors.Is(err, manifest.ErrForeign) || errors.Is(err, manifest.ErrBehind)
	if final && r.Confirm(ctx) == nil && r.Term() == term {
		f.manifest.Outdated(err)
	}
	if errors.Is(err, objstore.ErrUnavailable) {
		f.fails(ctx, &f.puts, "write the manifest", err)
		return
	}
	f.commitFailed(r, err)
}

// succeed notes that the object store has a new root, made from a cut, and which objects neither it
// nor the state at the cut needs.
func (p *published) succeed(root manifest.Root, cut *stream.Cut, from time.Time) {
	old := p.root.Keys()
	p.root, p.metadata, p.base, p.current = root, cut.MetadataVersion(), cut.Next(), true
	named := root.Keys()
	for _, object := range cut.Garbage() {
		old = append(old, coldobject.Of(root.Group, object).Key())
	}
	for _, key := range append(old, p.unproposed...) {
		if id, ok := coldobject.ParseKey(key); !slices.Contains(named, key) && !(ok && cut.Refers(id.In(root.Group))) {
			p.release(key, from)
		}
	}
	p.unproposed = nil
}

// releaseGarbage notes objects that nothing needs, of a cut that has the same streams as the root.
func (p *published) releaseGarbage(cut *stream.Cut, from time.Time) {
	named := p.root.Keys()
	for _, object := range cut.Garbage() {
		if key := coldobject.Of(p.root.Group, object).Key(); !slices.Contains(named, key) {
			p.release(key, from)
		}
	}
}

// orphan releases an object that no state knows, unless the root names it.
func (p *published) orphan(key string, from time.Time) {
	if !slices.Contains(p.root.Keys(), key) {
		p.release(key, from)
	}
}

func (p *published) release(key string, from time.Time) {
	if _, ok := p.unneeded[key]; !ok {
		p.unneeded[key] = from
	}
}

// tablesOf lists the objects that have a root's tables.
func tablesOf(r *manifest.Root) (objects []uint64) {
	for _, key := range r.Keys() {
		if id, ok := coldobject.ParseKey(key); ok {
			objects = append(objects, id.Object)
		}
	}
	return objects
}

// deletable returns the keys of up to most objects that may go now. Those that backups need stay.
func (p *published) deletable(now time.Time, pinned backupPins, most int) (keys []string) {
	for key, from := range p.unneeded {
		if !now.Before(from) && len(keys) < most && !pinned.keeps(key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// nextPublished is when the next checkpoint, or an object that is not needed, is due; zero for
// never. What waits for something else than time does not count.
func (f *Flusher) nextPublished(now time.Time) (next time.Time) {
	sooner := func(at time.Time) {
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	for _, r := range f.replicas {
		if r.published == nil || r.rest.Closed(now) || r.numbered {
			continue
		}
		if !f.mayNotPut(now) {
			sooner(r.published.due)
		}
		if _, pin := f.nextUnread(r, now); pin != nil && f.task == nil {
			sooner(pin.readAt)
		}
		if r.retired == nil && !f.deletes.Closed(now) {
			pinned := r.pinned()
			for key, at := range r.published.unneeded {
				if !pinned.keeps(key) {
					sooner(at)
				}
			}
		}
	}
	return next
}
