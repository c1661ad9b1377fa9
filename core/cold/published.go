package cold

import (
	"cmp"
	"slices"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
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
	filled := *m
	filled.Interval = cmp.Or(m.Interval, DefaultInterval)
	filled.Grace = cmp.Or(m.Grace, DefaultGrace)
	filled.Rewrite = cmp.Or(m.Rewrite, DefaultRewrite)
	return &filled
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

// advance notes that the object store has a new root, made from a cut, and which objects neither it
// nor the state at the cut needs.
func (p *published) advance(root manifest.Root, cut *stream.Cut, from time.Time) {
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
	if invariants.Enabled {
		for _, key := range named {
			_, released := p.unneeded[key]
			invariants.Check(!released, "a new root names no object that is scheduled for deletion")
		}
	}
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
