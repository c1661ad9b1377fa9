package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// CopyBackup copies a named backup to another store, from which it can be restored. Backups of the
// same history share their objects there, too. The backup is there once it is complete; after an
// error the copy can be repeated.
//
// A cluster that was restored in place in two stores has two histories, which use the same keys for
// different objects. If the store has a backup or an object of another history, CopyBackup changes
// nothing, and the error wraps ErrDiverged.
func CopyBackup(ctx context.Context, from, to objstore.Conditional, name string) (c CopyReport, err error) {
	s := &source{backend: from}
	if err := s.open(ctx, name); errors.Is(err, manifest.ErrDamaged) && s.backup.Name != "" {
		return c, fmt.Errorf("%w: %w", ErrDamagedBackup, err)
	} else if err != nil {
		return c, err
	}
	c.Saved = oldestPart(s.backup, s.parts)
	if c.Fallback, err = s.fallback(ctx, name); err != nil {
		return c, err
	}
	if err := s.claimCopy(ctx, to); err != nil {
		return c, err
	}
	err = s.copyTo(ctx, to, &c)
	if errors.Is(err, objstore.ErrNotFound) {
		err = cmp.Or(s.confirmBackup(ctx), err)
	}
	if manifest.IsLost(err) { // copyTo replaces what is damaged in the destination
		err = fmt.Errorf("%w: %w", ErrDamagedBackup, err)
	}
	return c, err
}

// NewestBackup returns the name of the newest backup that has all its parts. It passes over the
// automatic backups, which hold a state that a loss or a restore has replaced. A damaged or
// unreadable part is an error, because a job that kept copying an older backup would seem to
// succeed. passedOver names the newer backups that lack parts, newest first.
func NewestBackup(ctx context.Context, b objstore.Conditional) (name string, passedOver []string, err error) {
	s := &source{backend: b}
	if err := s.identify(ctx); err != nil {
		return "", nil, err
	}
	if err := s.list(ctx); err != nil {
		return "", nil, err
	}
	ids, err := manifest.Backups(ctx, b, 1)
	if err != nil {
		return "", nil, err
	}
	if ids, err = orderBackups(ctx, b, slices.DeleteFunc(ids, deletion.IsAutomatic)); err != nil {
		return "", nil, err
	}
	for _, id := range ids {
		if err := s.readParts(ctx, id); err == nil {
			return id.Name, passedOver, nil
		} else if errors.Is(err, manifest.ErrDamaged) {
			return "", nil, fmt.Errorf("backup %q: %w: %w", id.Name, ErrDamagedBackup, err)
		} else if !errors.Is(err, complete.ErrLacksPart) {
			return "", nil, fmt.Errorf("backup %q: %w", id.Name, err)
		}
		passedOver = append(passedOver, id.Name)
	}
	return "", nil, fmt.Errorf("%w: the store has no complete one, apart from automatic backups", manifest.ErrNoBackup)
}

// orderBackups puts the newest first, by the bounds of group 0's parts. Those are object numbers,
// which grow across leaders and restores, whereas a request has the time of some machine's clock.
// A backup without a readable bound precedes all whose requests are older.
func orderBackups(ctx context.Context, b objstore.Conditional, ids []manifest.BackupID) ([]manifest.BackupID, error) {
	slices.SortStableFunc(ids, func(a, b manifest.BackupID) int { return cmp.Compare(a.Request, b.Request) })
	bounds := make([]uint64, len(ids))
	err := eachGroup(len(ids), func(i int) error {
		part, err := manifest.ReadBackup(ctx, b, ids[i], 0)
		if err == nil {
			bounds[i] = part.To
		} else if !manifest.IsLost(err) && !objcheck.IsWithheld(err) {
			return fmt.Errorf("backup %q: %w", ids[i].Name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	rank, highest := make(map[manifest.BackupID]uint64), uint64(0)
	for i, id := range ids {
		highest = max(highest, bounds[i])
		rank[id] = cmp.Or(bounds[i], highest)
	}
	slices.SortStableFunc(ids, func(a, b manifest.BackupID) int { return cmp.Compare(rank[a], rank[b]) })
	slices.Reverse(ids)
	return ids, nil
}

// CopyReport is the result of CopyBackup.
type CopyReport struct {
	Bytes    int64  // bytes that the target lacked
	Fallback string // see Report
	// Saved is when the backup's oldest part was saved, or zero if that is unknown.
	Saved time.Time
	// Archived counts the backup's objects that the destination has in a storage class that needs
	// a restore.
	Archived int
	// ReadArchived means that a read in the destination has found an archived object. The backup
	// may then need archived objects that Archived does not count.
	ReadArchived bool
}

// oldestPart returns the time of a backup's oldest part. A leader commits the backup's note before
// it writes the part, so even the part of an idle group has the time of the backup. A part without
// a time counts with that of the request.
func oldestPart(id manifest.BackupID, parts []*manifest.BackupPart) time.Time {
	times := make([]time.Time, len(parts))
	for i, part := range parts {
		times[i] = id.Time()
		if part.Root.Cut != 0 {
			times[i] = time.UnixMilli(part.Root.Cut)
		}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

// copyTo copies the backup's objects, and then its parts. It counts the objects in c.
func (s *source) copyTo(ctx context.Context, to objstore.Conditional, c *CopyReport) error {
	needed, err := neededBy(ctx, s.backend, s.parts)
	if err != nil {
		return err
	}
	stored, err := rootcheck.Listed(ctx, to, needed)
	if err != nil {
		return err
	}
	for _, object := range stored {
		if object.Archived {
			c.Archived++
		}
	}
	watched := &archiveWatch{Conditional: to}
	keys, err := s.toCopy(ctx, watched, needed, stored)
	c.ReadArchived = watched.found.Load()
	if err != nil {
		return err
	}
	var copied atomic.Int64
	err = eachObject(ctx, keys, func(ctx context.Context, t *transfer) error {
		n, err := copyFirstIntact(ctx, t, to, s.backend)
		copied.Add(n)
		return err
	})
	c.Bytes = copied.Load()
	if err != nil {
		return err
	}
	return eachGroup(len(s.parts), func(i int) error { return manifest.WriteBackup(ctx, to, s.backup, s.parts[i]) })
}

// claimCopy reserves a store for copies of this cluster's backups, or checks that it is reserved.
// No cluster may use it: that one would have other objects under the same keys.
func (s *source) claimCopy(ctx context.Context, to objstore.Conditional) error {
	id, err := manifest.ReadIdentity(ctx, to)
	if errors.Is(err, objstore.ErrNotFound) {
		if err := checkUnused(ctx, to); err != nil {
			return err
		}
		id = s.id
		id.Copy = true
		err := manifest.Claim(ctx, to, id)
		if errors.Is(err, manifest.ErrForeign) { // the advice of Claim is for a node
			return fmt.Errorf("%w: it was claimed while this copy began: choose another prefix for the copy", manifest.ErrForeign)
		}
		return err
	}
	if err != nil {
		return err
	}
	switch _, err := manifest.ReadRoot(ctx, to, 0); {
	case id.Store != s.id.Store:
		return fmt.Errorf("%w, %s: choose another prefix for the copy", manifest.ErrForeign, id.Store)
	case err == nil:
		return fmt.Errorf("%w: a cluster uses it: choose another prefix for the copy", manifest.ErrForeign)
	case !errors.Is(err, objstore.ErrNotFound):
		return err
	}
	return nil
}

// checkUnused refuses a store without an identity that a cluster uses all the same: a member's
// directory, or a store that has lost its identity. A store of copies that has lost its identity
// has backups, and no root.
func checkUnused(ctx context.Context, to objstore.Store) error {
	keys, err := keysOfStore(ctx, to, math.MaxInt)
	if err != nil || len(keys) == 0 {
		return err
	}
	isRoot := func(key string) bool { _, ok := manifest.ParseRootKey(key); return ok }
	if slices.ContainsFunc(keys, isRoot) || !slices.ContainsFunc(keys, manifest.IsBackupKey) {
		return fmt.Errorf("%w: it has %s: choose another prefix for the copy", manifest.ErrForeign, keys[0])
	}
	return nil
}

// toCopy returns the keys of the backup's objects that a store lacks, or has damaged copies of.
// stored is the result of rootcheck.Listed.
func (s *source) toCopy(
	ctx context.Context, to objstore.Conditional, needed map[string]bool, stored map[string]objstore.Object,
) (keys []string, err error) {
	related, err := s.relatedIn(ctx, to)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	unproven, resized := make(map[string]bool), make(map[string]bool)
	uncounted := WithProgress(ctx, new(Progress)) // or each object would count twice
	err = eachObject(uncounted, slices.Sorted(maps.Keys(needed)), func(ctx context.Context, t *transfer) error {
		size, err := s.sizeOf(ctx, t.key)
		if err != nil {
			return err
		}
		there, found := stored[t.key]
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !found:
			keys = append(keys, t.key)
		case there.Size == size:
			unproven[t.key] = true
		default:
			resized[t.key] = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// One history uses no key twice, so what a related backup needs too is the same object. All
	// others have to be read.
	for i := 0; i < len(related) && len(unproven) > 0; i++ {
		shared, err := neededBy(ctx, to, related[i])
		if errors.Is(err, objstore.ErrArchived) { // the source may still have the same tables
			shared, err = neededBy(ctx, s.backend, related[i])
		}
		if err != nil && !manifest.IsLost(err) {
			return nil, err
		}
		maps.DeleteFunc(unproven, func(key string, _ bool) bool { return shared[key] })
	}
	maps.Copy(unproven, resized)
	err = eachObject(ctx, slices.Sorted(maps.Keys(unproven)), func(ctx context.Context, t *transfer) error {
		there, err := t.read(ctx, to)
		if manifest.IsLost(err) {
			mu.Lock()
			defer mu.Unlock()
			keys = append(keys, t.key)
			return nil
		} else if err != nil {
			return err
		}
		content, err := t.read(ctx, s.backend)
		if err == nil && !bytes.Equal(content, there) {
			return errOtherHistory("another object of this name")
		}
		return err
	})
	slices.Sort(keys)
	return keys, err
}

// sizeOf is size for any key of a cold object. s.sizes does not have those with metadata entries.
func (s *source) sizeOf(ctx context.Context, key string) (int64, error) {
	if id, ok := coldobject.ParseKey(key); ok {
		return s.size(ctx, id)
	}
	object, err := s.backend.Stat(ctx, key)
	return object.Size, err
}

func errOtherHistory(has string) error {
	return fmt.Errorf("%w, as after restores in two stores: the destination has %s: choose another prefix for the copy", ErrDiverged, has)
}

// maxCompared bounds the backups in a destination whose history a copy looks at. Objects that only
// older ones need are read.
const maxCompared = 16

// relatedIn returns the parts of a store's backups that are known to be of this backup's history,
// newest first. It fails if one is known to be of another.
func (s *source) relatedIn(ctx context.Context, to objstore.Conditional) (related [][]*manifest.BackupPart, err error) {
	ids, err := manifest.Backups(ctx, to, 1)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	ours, err := lineagesOf(ctx, s.backend, s.parts)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(ids, func(a, b manifest.BackupID) int { return cmp.Compare(b.Request, a.Request) })
	for _, id := range ids[:min(len(ids), maxCompared)] {
		parts, err := manifest.ReadBackupParts(ctx, to, id)
		if manifest.IsLost(err) || errors.Is(err, objstore.ErrArchived) {
			continue
		} else if err != nil {
			return nil, err
		}
		theirs, err := lineagesOf(ctx, to, parts)
		if err != nil {
			return nil, err
		}
		same, forked := compareHistories(ours, theirs)
		if forked {
			return nil, errOtherHistory(fmt.Sprintf("the backup %q of the other history", id.Name))
		}
		if !same {
			// Lineages say nothing across a restore, but the source may still have that backup.
			original, err := manifest.ReadBackupParts(ctx, s.backend, id)
			if err != nil && !manifest.IsLost(err) && !objcheck.IsWithheld(err) {
				return nil, err
			}
			same = reflect.DeepEqual(original, parts)
		}
		if same {
			related = append(related, parts)
		}
	}
	return related, nil
}

// lineagesOf returns a backup's lineages by group. They are in the metadata entries, and not in the
// roots of the parts. A damaged or archived one is empty.
func lineagesOf(ctx context.Context, b objstore.Store, parts []*manifest.BackupPart) (map[uint32]manifest.Lineage, error) {
	lineages := make([]manifest.Lineage, len(parts))
	err := eachGroup(len(parts), func(i int) error {
		metadata, err := cold.ReadMetadata(ctx, b, &parts[i].Root)
		if manifest.IsLost(err) || errors.Is(err, objstore.ErrArchived) {
			return nil
		} else if err != nil {
			return err
		}
		if state, err := stream.NewRebuild(nil, parts[i].Root.State, metadata); err == nil {
			lineages[i], _ = node.LineageOf(state.Machine(nil), math.MaxUint64)
		}
		return nil
	})
	all := make(map[uint32]manifest.Lineage)
	for i, part := range parts {
		all[part.Root.Group] = lineages[i]
	}
	return all, err
}

// compareHistories reports whether the lineages of two backups prove that they are of one history,
// or of two. They may prove neither. An object's number begins with its leader's term, so histories
// collide where one term has two leaderships.
func compareHistories(ours, theirs map[uint32]manifest.Lineage) (same, forked bool) {
	has := func(l manifest.Lineage, s manifest.Span) bool {
		return s.ID != "" && slices.ContainsFunc(l, func(t manifest.Span) bool { return t.ID == s.ID })
	}
	common, continued := 0, 0
	for group, a := range ours {
		b, ok := theirs[group]
		if !ok {
			continue
		}
		common++
		if has(a, b.Head()) || has(b, a.Head()) {
			continued++
			continue
		}
		for _, s := range a {
			if s.ID != "" && !has(b, s) && slices.ContainsFunc(b, func(t manifest.Span) bool { return t.ID != "" && t.Term == s.Term }) {
				return false, true
			}
		}
	}
	return common > 0 && continued == common, false
}

// neededBy returns the keys of the objects that the parts of a backup need.
func neededBy(ctx context.Context, b objstore.Store, parts []*manifest.BackupPart) (map[string]bool, error) {
	keys := make(map[string]bool) // groups that were split share some
	var mu sync.Mutex
	err := eachGroup(len(parts), func(i int) error {
		needed := rootcheck.ReadNeeds(ctx, b, &parts[i].Root)
		mu.Lock()
		defer mu.Unlock()
		for _, key := range needed.All() {
			keys[key] = true
		}
		return needed.Unread
	})
	if err != nil {
		return nil, err
	}
	return keys, nil
}
