package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// findPrivate moves the buckets that a later state does not have as public from Settings.Public to
// Settings.KeptPrivate. That includes deleted buckets, which may have become private first.
// replacesRoots means that the store's current roots count as later, whatever their time.
func (p *Plan) findPrivate(ctx context.Context, replacesRoots bool) error {
	if len(p.Settings.Public) == 0 {
		return nil
	}
	others, err := p.otherStores(ctx)
	if err != nil {
		return fmt.Errorf("look for newer bucket settings: %w", err)
	}
	family := familyOf(p.store.id.Store, others)
	if err := p.compareBuckets(ctx, p.store.backend, family, replacesRoots); err != nil {
		return fmt.Errorf("read the newest bucket settings: %w", err)
	}
	for _, other := range others {
		if other.id.Store != "" && !family[other.id.Store] {
			continue
		}
		if err := p.compareBuckets(ctx, other.store, family, true); err != nil {
			return fmt.Errorf("read the bucket settings in %s: %w", other.name, err)
		}
	}
	return nil
}

// otherStore is a store beside the source that may have a later state of the restored cluster.
type otherStore struct {
	name  string // for errors
	store objstore.Conditional
	id    manifest.StoreIdentity // zero if it cannot be read
}

// otherStores returns Options.Later, and the retired stores in it and in Options.To. The restored
// cluster need not be the last that was retired: an empty one may have replaced it in between.
func (p *Plan) otherStores(ctx context.Context) (all []otherStore, _ error) {
	if p.options.Later != nil {
		all = append(all, otherStore{name: "the present store", store: p.options.Later})
	}
	for _, outer := range []objstore.Conditional{p.options.Later, p.options.To} {
		if outer == nil {
			continue
		}
		retired, err := retiredIn(ctx, outer)
		if err != nil {
			return nil, err
		}
		for _, r := range retired {
			all = append(all, otherStore{name: r.prefix, store: r})
		}
	}
	for i, other := range all {
		if id, err := manifest.ReadIdentity(ctx, other.store); err == nil {
			all[i].id = id
		} else if !cannotBeRead(err) {
			return nil, fmt.Errorf("%s: %w", other.name, err)
		}
	}
	return all, nil
}

// familyOf returns the id of a store, and of those that one or more restores have derived from it.
func familyOf(store string, others []otherStore) map[string]bool {
	family := map[string]bool{store: true}
	for known := 0; known < len(family); {
		known = len(family)
		for _, other := range others {
			if other.id.Parent != "" && family[other.id.Parent] {
				family[other.id.Store] = true
			}
		}
	}
	return family
}

// compareBuckets is findPrivate for one store, which may be nil.
func (p *Plan) compareBuckets(ctx context.Context, b objstore.Conditional, family map[string]bool, replacesRoots bool) error {
	s := &p.Settings
	if b == nil || len(s.Public) == 0 {
		return nil
	}
	later, err := p.laterState(ctx, b, family, replacesRoots)
	if err != nil || later == nil {
		return err
	}
	stillPublic, created, createdLater := settingsOf(later).Public, creationTimes(p.groups[0]), creationTimes(later)
	s.Public = slices.DeleteFunc(s.Public, func(bucket string) bool {
		_, public := slices.BinarySearch(stillPublic, bucket)
		public = public && created[bucket] == createdLater[bucket] // not a successor
		if !public {
			s.KeptPrivate = append(s.KeptPrivate, bucket)
		}
		return !public
	})
	slices.Sort(s.KeptPrivate)
	return nil
}

// creationTimes returns when each bucket in the state of group 0 was created.
func creationTimes(m *stream.Machine) map[string]int64 {
	times := make(map[string]int64)
	for _, b := range namespace.InState(m) {
		times[b.Name] = b.Created
	}
	return times
}

// laterState returns the newest readable state of group 0 in a store, without its streams, or nil
// if none is later than the restored one. A store of copies has states only in its backups.
func (p *Plan) laterState(
	ctx context.Context, b objstore.Conditional, family map[string]bool, replacesRoots bool,
) (*stream.Machine, error) {
	root, err := manifest.ReadRoot(ctx, b, 0)
	if err == nil && !family[root.Store] {
		return nil, nil // the store's cluster was not restored from this one
	}
	if err == nil && root.State != nil {
		if !replacesRoots && root.Cut <= p.Settings.AsOf.UnixMilli() {
			return nil, nil
		}
		var m *stream.Machine
		if m, err = metadataOf(ctx, b, root); err == nil {
			return m, nil
		}
	}
	if err != nil && !cannotBeRead(err) {
		return nil, err
	}
	roots, err := p.laterBackups(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, root := range roots {
		if m, err := metadataOf(ctx, b, root); !cannotBeRead(err) {
			return m, err
		}
	}
	return nil, nil
}

// laterBackups returns the roots of group 0 in the backups that are not older than the restored
// state, the newest first.
func (p *Plan) laterBackups(ctx context.Context, b objstore.Conditional) (roots []*manifest.Root, _ error) {
	ids, err := manifest.Backups(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		switch part, err := manifest.ReadBackup(ctx, b, id, 0); {
		case cannotBeRead(err):
		case err != nil:
			return nil, err
		case part.Root.State != nil && part.Root.Cut >= p.Settings.AsOf.UnixMilli():
			part.Root.Tables = nil // they can be large
			roots = append(roots, &part.Root)
		}
	}
	slices.SortFunc(roots, func(a, b *manifest.Root) int {
		return cmp.Or(cmp.Compare(b.Cut, a.Cut), cmp.Compare(b.Applied, a.Applied))
	})
	return roots, nil
}

// cannotBeRead reports whether a retry would get the same error. A state that the restore does not
// need must not prevent it then.
func cannotBeRead(err error) bool { return isFinding(err) || errors.Is(err, objstore.ErrArchived) }

// metadataOf returns the state of a root without its streams.
func metadataOf(ctx context.Context, b objstore.Store, root *manifest.Root) (*stream.Machine, error) {
	metadata, err := cold.ReadMetadata(ctx, b, root)
	if err != nil {
		return nil, err
	}
	r, err := stream.NewRebuild(nil, root.State, metadata)
	if err != nil {
		return nil, err
	}
	return r.Machine(nil), nil
}

// keepPrivate turns public_read off for Settings.KeptPrivate.
func (p *Plan) keepPrivate(now int64) error {
	for _, b := range namespace.InState(p.groups[0]) {
		if _, found := slices.BinarySearch(p.Settings.KeptPrivate, b.Name); found {
			if err := setEntry(p.groups[:1], namespace.Private(b), now); err != nil {
				return err
			}
		}
	}
	return nil
}
