package restore

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// source is the bucket that a store is restored from.
type source struct {
	bucket objstore.Conditional
	id     manifest.Identity
	sizes  map[coldobject.ID]int64 // of cold objects
	found  int                     // groups with a root, or with a lower number than one
	roots  []*manifest.Root        // by group
	slots  *routing.Map            // as the roots have them
	backup manifest.BackupID       // where the roots are from; zero: the last checkpoints
	parts  []*manifest.BackupPart
	notes  map[int][]cold.BackupNote // of all backups, by group
	term   uint64                    // the newest that is known of the old store
}

// open reads whose the bucket is, and what it, or a backup, says of the groups.
func (s *source) open(ctx context.Context, backup string) error {
	if err := s.identify(ctx); err != nil {
		return err
	}
	if err := s.list(ctx); err != nil {
		return err
	}
	if backup != "" {
		return s.openBackup(ctx, backup)
	}
	return s.readRoots(ctx)
}

func (s *source) identify(ctx context.Context) (err error) {
	s.id, err = manifest.ReadIdentity(ctx, s.bucket)
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: identity.json is missing: check the names of bucket and prefix", ErrNoStore)
	}
	return err
}

// list looks for roots and cold objects.
func (s *source) list(ctx context.Context) error {
	s.sizes, s.found = make(map[coldobject.ID]int64), s.id.Groups
	for object, err := range s.bucket.List(ctx, "g") {
		if err != nil {
			return err
		}
		if group, ok := manifest.ParseRootKey(object.Key); ok && group < stream.MaxGroups {
			s.found = max(s.found, int(group)+1)
		} else if id, ok := coldobject.ParseKey(object.Key); ok {
			s.sizes[id] = object.Size
			s.term = max(s.term, id.Object>>stream.ObjectTermShift)
		}
	}
	return nil
}

// readRoots reads the roots of all groups, and begins again if a group has split meanwhile.
func (s *source) readRoots(ctx context.Context) error {
	for {
		known := s.found
		err := s.readRootsOnce(ctx)
		if !errors.Is(err, errApart) {
			return err
		}
		if failed := s.list(ctx); failed != nil || s.found == known {
			return errors.Join(err, failed)
		}
	}
}

func (s *source) readRootsOnce(ctx context.Context) error {
	s.roots = nil
	for g := range uint32(s.found) {
		root, err := manifest.ReadRoot(ctx, s.bucket, g)
		if errors.Is(err, objstore.ErrNotFound) {
			root, err = &manifest.Root{Group: g}, s.neverHadOne(g)
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
		s.roots = append(s.roots, root)
	}
	return s.divide()
}

// neverHadOne returns an error unless a store ended before this group had a root, and any object. One that came of a split may
// have objects before: until it has a root, its streams are those of the other group's.
func (s *source) neverHadOne(group uint32) error {
	if int(group) >= s.id.Groups {
		return nil
	}
	for id := range s.sizes {
		if id.Group == group {
			return fmt.Errorf("%w: %sroot.json, and there are objects; in a copy of backups, name one of them",
				objstore.ErrNotFound, coldobject.Prefix(group))
		}
	}
	return nil
}

func (s *source) groups(ctx context.Context) (groups []*stream.Machine, err error) {
	for g, root := range s.roots {
		m, err := s.group(ctx, uint32(g), root)
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", g, err)
		}
		groups = append(groups, m)
	}
	return groups, nil
}

// group rebuilds the state of a group at its last checkpoint, without what other groups have now.
func (s *source) group(ctx context.Context, g uint32, root *manifest.Root) (*stream.Machine, error) {
	if root.State == nil { // there was no checkpoint yet
		m := stream.NewMachine(g)
		m.Settle(s.slots.At(g).Share, s.given(g))
		return m, nil
	}
	share := s.slots.At(g).Share
	m, err := s.rebuild(ctx, root, share)
	if err != nil {
		return nil, err
	}
	m.Settle(share, s.given(g))
	for _, object := range m.Objects() {
		id := coldobject.Of(g, object)
		if _, ok := s.sizes[id]; !ok {
			return m, fmt.Errorf("streams have bytes in an object: %s: %w", id.Key(), objstore.ErrNotFound)
		}
	}
	return m, nil
}

// report says what the groups have.
func (s *source) report(groups []*stream.Machine) (restored []Group) {
	for _, m := range groups {
		restored = append(restored, describe(m))
	}
	return restored
}

// rebuild returns the state that a root describes, with the streams of a share. They may have bytes
// in missing objects.
func (s *source) rebuild(ctx context.Context, root *manifest.Root, share slot.Share) (*stream.Machine, error) {
	metadata, err := cold.ReadMetadata(ctx, s.bucket, root)
	if err != nil {
		return nil, fmt.Errorf("metadata entries: %w", err)
	}
	r, err := stream.NewRebuild(root.State, metadata)
	if err != nil {
		return nil, err
	}
	err = manifest.Each(ctx, s.bucket, root, func(name string, entry []byte) error {
		if !share.HasKey(stream.Name(name).Affinity()) {
			return nil
		}
		if err := r.Add(entry); err != nil {
			return fmt.Errorf("entry of %s: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	m := r.Machine(func(object uint64) int64 {
		size, failed := s.size(ctx, coldobject.Of(root.Group, object))
		if err == nil && !errors.Is(failed, objstore.ErrNotFound) {
			err = failed
		}
		return size
	})
	return m, err
}

// size returns the size of a cold object. Nodes may have made it a moment ago.
func (s *source) size(ctx context.Context, id coldobject.ID) (int64, error) {
	if size, ok := s.sizes[id]; ok {
		return size, nil
	}
	found, err := s.bucket.Stat(ctx, id.Key())
	if err == nil {
		s.sizes[id] = found.Size
	}
	return found.Size, err
}
