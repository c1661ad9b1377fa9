package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/fence"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// source is the object store that a cluster is restored from.
type source struct {
	index   *stream.Index // index for the states; nil keeps them in memory
	resumed int64         // see stream.Rebuild.Resume
	backend objstore.Conditional
	id      manifest.StoreIdentity
	sizes   map[coldobject.ID]int64 // sizes of cold objects
	sizing  sync.Mutex              // guards sizes while groups are loaded
	// found is the number of groups up to the highest that anything in the store belongs to.
	found  int
	roots  []*manifest.Root  // by group
	slots  *routing.Map      // slot map according to the roots
	added  []addedGroup      // the last groups of slots, which have no roots
	backup manifest.BackupID // where the roots are from; zero: the last checkpoints
	parts  []*manifest.BackupPart
	// lacks lists the groups whose parts are missing, if the others have all slots or readRemains
	// has run.
	lacks    []uint32
	notes    map[int][]cold.BackupNote // notes of all backups, by group
	shadowed []*source                 // backups that have the name of a newer one
	term     uint64                    // the newest that is known of the old store
	archived map[string]bool           // see objstore.Object.Archived

	damagedParts map[uint32]error // why some of the parts in lacks cannot be read
}

// open reads the store's identity, and the current roots or those of a backup.
func (s *source) open(ctx context.Context, backup string) error {
	if err := s.identify(ctx); err != nil {
		return err
	}
	if err := s.list(ctx); err != nil {
		return err
	}
	if backup != "" {
		return s.openBackup(ctx, backup, false)
	}
	return s.readRoots(ctx)
}

func (s *source) identify(ctx context.Context) (err error) {
	s.id, err = manifest.ReadIdentity(ctx, s.backend)
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: identity.json is missing: check the names of bucket and prefix", ErrNoStore)
	}
	return err
}

// list looks for roots, cold objects and parts of backups. Each of them reserves the number of its
// group: a split that used the number again would take the group's objects for orphans.
func (s *source) list(ctx context.Context) error {
	s.sizes, s.archived, s.found = make(map[coldobject.ID]int64), make(map[string]bool), s.id.Groups
	for _, prefix := range []string{"g", coldobject.PrivatePrefix + "g", manifest.BackupsPrefix} {
		for object, err := range s.backend.List(ctx, prefix) {
			if err != nil {
				return err
			}
			if object.Archived {
				s.archived[object.Key] = true
			}
			if group, ok := manifest.ParseRootKey(object.Key); ok {
				s.reserve(group)
			} else if _, group, ok := manifest.ParseBackupKey(object.Key); ok {
				s.reserve(group)
			} else if id, ok := coldobject.ParseKey(object.Key); ok {
				s.reserve(id.Group)
				s.sizes[id] = object.Size
			}
			if id, ok := coldobject.ParseAnyKey(object.Key); ok {
				// A term may have left nothing but metadata entries.
				s.term = max(s.term, id.Object>>stream.ObjectTermShift)
			}
		}
	}
	return nil
}

func (s *source) reserve(group uint32) {
	if group < stream.MaxGroups {
		s.found = max(s.found, int(group)+1)
	}
}

// bound is greater than the number of every object of the old cluster, also of one that is newer
// than the listing. The new cluster's numbers begin there.
func (s *source) bound() uint64 { return (s.term + spareTerms) << stream.ObjectTermShift }

// hasObjects reports whether the store has a cold object of a group.
func (s *source) hasObjects(group uint32) bool {
	for id := range s.sizes {
		if id.Group == group {
			return true
		}
	}
	return false
}

// readRoots reads the roots of all groups, and begins again if a group has split meanwhile.
func (s *source) readRoots(ctx context.Context) error {
	for {
		known := s.found
		err := s.readRootsOnce(ctx)
		if !errors.Is(err, errSlotsUncovered) {
			return err
		}
		if failed := s.list(ctx); failed != nil || s.found == known {
			return cmp.Or(failed, err)
		}
	}
}

func (s *source) readRootsOnce(ctx context.Context) error {
	s.roots = nil
	heartbeat, _, err := readHeartbeat(ctx, s.backend)
	if err != nil {
		return err
	}
	saved := s.reserveSavedChildren(heartbeat)
	roots := make([]*manifest.Root, s.found)
	err = eachGroup(len(roots), func(g int) (err error) {
		roots[g], err = manifest.ReadRoot(ctx, s.backend, uint32(g))
		if errors.Is(err, objstore.ErrNotFound) && !saved[uint32(g)] {
			roots[g], err = &manifest.Root{Group: uint32(g)}, s.checkNeverHadRoot(uint32(g))
		}
		return inPart(fmt.Sprint("group ", g), err)
	})
	if err != nil {
		return err
	}
	s.roots = roots
	return s.divide()
}

// reserveSavedChildren reserves and returns the groups that were split off, and that a heartbeat
// lists with slots and a checkpoint. Until its parent's next checkpoint, nothing else shows that
// such a group had a root, because objects precede the root. The heartbeat may be nil, and must be
// read before the roots.
func (s *source) reserveSavedChildren(h *manifest.Heartbeat) map[uint32]bool {
	if h == nil || h.Store != s.id.Store {
		return nil
	}
	saved := make(map[uint32]bool)
	for g := uint32(s.id.Groups); int(g) < len(h.Groups); g++ {
		if h.Groups[g].Applied != 0 && !s.id.ShareOf(g, h.Groups[g].Share).Empty() {
			s.reserve(g)
			saved[g] = true
		}
	}
	return saved
}

// checkNeverHadRoot returns an error if an initial group has objects but no root. A split's child
// may write objects before its first root; until then its streams are in its parent's. See
// reserveSavedChildren.
func (s *source) checkNeverHadRoot(group uint32) error {
	if int(group) >= s.id.Groups || !s.hasObjects(group) {
		return nil
	}
	return fmt.Errorf("%w: %sroot.json, and there are objects; in a copy of backups, name one of them with --backup",
		objstore.ErrNotFound, coldobject.Prefix(group))
}

// awaitsCheckpoint reports whether a group has no root, or only the empty one with which a leader
// claims its place. Leaders of release 0.2, which record no lineage, leave it at that for a group
// without streams.
func awaitsCheckpoint(root *manifest.Root) bool {
	return root.State == nil && (root.Store == "" || len(root.Lineage) > 0)
}

// group rebuilds the state of a group at its last checkpoint, without what other groups have now.
// Its streams may have bytes in missing objects.
func (s *source) group(ctx context.Context, g uint32, root *manifest.Root) (*stream.Machine, error) {
	if root.State == nil { // there was no checkpoint yet
		m := stream.NewMachine(g)
		m.Settle(s.slots.At(g).Share, s.movedSlots(g))
		return m, nil
	}
	m, err := s.rebuild(ctx, root, s.slots.At(g).Share, s.movedSlots(g))
	if err == nil && root.Group != g {
		m, err = splitOff(m, g, s.slots.At(g).Share)
	}
	if err != nil {
		return nil, err
	}
	return m, m.Err()
}

// rebuild returns the state that a root describes, restricted to a share. Its streams may have
// bytes in missing objects.
func (s *source) rebuild(ctx context.Context, root *manifest.Root, share slot.Share, moved []stream.MovedSlots) (*stream.Machine, error) {
	metadata, err := cold.ReadMetadata(ctx, s.backend, root)
	if err != nil {
		return nil, fmt.Errorf("metadata entries: %w", err)
	}
	r, err := stream.NewRebuild(s.index, root.State, metadata)
	if err != nil {
		return nil, err
	}
	r.Resume(s.resumed)
	var size uint64 // bounds root.Streams, which nothing checks
	for _, table := range root.Tables {
		size += table.Size()
	}
	err = r.AddAll(min(root.Streams, int(size)), func(add func(entry []byte) error) error {
		return manifest.EachAhead(ctx, s.backend, root, func(name string, entry []byte) error {
			if !share.HasKey(stream.Name(name).Affinity()) {
				return nil
			}
			if err := add(entry); err != nil {
				return fmt.Errorf("entry of %s: %w", name, err)
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	r.Settle(share, moved)
	m := r.Machine(func(object uint64) int64 {
		size, failed := s.size(ctx, coldobject.Of(root.Group, object))
		if err == nil && !errors.Is(failed, objstore.ErrNotFound) {
			err = failed
		}
		return size
	})
	return m, err
}

// size returns the size of a cold object. Nodes may have written it since the listing.
func (s *source) size(ctx context.Context, id coldobject.ID) (int64, error) {
	s.sizing.Lock()
	size, ok := s.sizes[id]
	s.sizing.Unlock()
	if ok {
		return size, nil
	}
	found, err := s.backend.Stat(ctx, id.Key())
	if err == nil {
		s.sizing.Lock()
		s.sizes[id] = found.Size
		s.sizing.Unlock()
	}
	return found.Size, err
}

const identityKey = "identity.json"

// identifyByState finds the identity of a store whose identity.json is missing or damaged in the
// checkpoint of group 0, and reports whether it is there.
func (s *source) identifyByState(ctx context.Context) (found bool, err error) {
	root, err := manifest.ReadRoot(ctx, s.backend, 0)
	var state *stream.Machine
	if err == nil {
		state, err = metadataOf(ctx, s.backend, root)
	}
	if manifest.IsLost(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	id, ok := fence.IdentityOf(state)
	found = ok && id.Store == root.Store
	if found {
		s.id, s.id.Epoch = id, max(id.Epoch, root.Epoch)
	}
	return found, nil
}

// repairIdentity writes the identity that identifyByState found, so that it can be succeeded.
func (s *source) repairIdentity(ctx context.Context) error {
	if _, err := manifest.ReadIdentity(ctx, s.backend); !manifest.IsLost(err) {
		return err
	} else if !errors.Is(err, objstore.ErrNotFound) {
		if err := setAside(ctx, s.backend, identityKey); err != nil {
			return err
		}
	}
	return manifest.Claim(ctx, s.backend, s.id)
}

// readHeartbeat returns nil for a store without a heartbeat, and an empty heartbeat for a damaged
// one.
func readHeartbeat(ctx context.Context, b objstore.Conditional) (*manifest.Heartbeat, time.Duration, error) {
	h, age, err := manifest.ReadHeartbeat(ctx, b)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil, 0, nil
	case errors.Is(err, manifest.ErrDamaged):
		return new(manifest.Heartbeat), age, nil
	case err != nil:
		return nil, 0, fmt.Errorf("read the heartbeat: %w", err)
	}
	return h, age, nil
}
