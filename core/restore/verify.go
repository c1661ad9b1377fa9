package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// Findings are what Verify found in a store.
type Findings struct {
	Groups  []Group // the groups as a restore would return them
	Lost    []stream.Name
	Backups []manifest.BackupID
	Objects int   // number of objects read
	Bytes   int64 // total size of the objects read
	// OnlyObjects says that the store has no manifest, so that only the checksums of its objects
	// were checked.
	OnlyObjects bool

	// Unfinished lists the backups that were skipped because they lack a part, and that no
	// checkpoint notes as complete. They are being created or deleted, or have just lost the part.
	Unfinished []manifest.BackupID
	// Unsaved lists the groups whose first checkpoint is still to come, so that nothing is known of
	// their streams.
	Unsaved  []uint32
	Damage   []error  // what is damaged or missing
	Archived []string // needed objects that are unchecked, because they are in an archive
	Pending  int      // unreferenced objects that nodes are about to reference or delete
	Unknown  []string // unreferenced objects whose deletion is overdue
}

// ErrUnneeded marks the damage of an object that the checkpoints and backups have left behind.
var ErrUnneeded = errors.New("nothing needs this object")

// deletionDeadline is how long after a group's last change its leader has deleted unreferenced
// objects: an hour for readers, two to find what an earlier leader left, and one to spare.
const deletionDeadline = 4 * time.Hour

// Scratch says where a verification keeps what grows with the number of streams. Its files are
// unlinked at once. The zero value keeps everything in memory.
type Scratch struct {
	FS    vfs.FS
	Dir   string
	Batch int // entries that each group has in memory; 0: the default
}

// Verify is VerifyWith for a store whose entries fit in memory.
func Verify(ctx context.Context, b objstore.Conditional) (*Findings, error) {
	return VerifyWith(ctx, b, Scratch{})
}

// VerifyWith reads everything in a store, and writes nothing there. Each stream must have all of
// its bytes, now and in the named backups. Nodes may use the store meanwhile, however long it
// takes: see liveStore.
//
// Findings are proven. A failure of the store or of the scratch files, or a newer format
// (formats.ErrNewer), ends the call with an error.
func VerifyWith(ctx context.Context, b objstore.Conditional, scratch Scratch) (*Findings, error) {
	return verifyStore(ctx, b, scratch, false)
}

// VerifyDirectory is VerifyWith for a store that is a directory. If its node has become a member,
// it has a heartbeat and no roots, and only its backups are checked. A directory without a manifest
// has only the checksums of its objects checked.
func VerifyDirectory(ctx context.Context, b objstore.Conditional, scratch Scratch) (*Findings, error) {
	return verifyStore(ctx, b, scratch, true)
}

func verifyStore(ctx context.Context, b objstore.Conditional, scratch Scratch, directory bool) (*Findings, error) {
	live := &liveStore{Conditional: b}
	s := &source{backend: live}
	if err := s.identify(ctx); directory && errors.Is(err, ErrNoStore) {
		return verifyObjects(ctx, b, err)
	} else if err != nil {
		return nil, err
	}
	v := &verifier{
		backend: live, scratch: scratch, ranges: newRangeFile(nil), checked: make(map[string]error), needed: make(map[string]bool), pinned: make(map[uint32]uint64),
		archived: make(map[string]bool),
	}
	if scratch.FS != nil {
		file, err := createUnlinked(scratch.FS, scratch.Dir)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		v.ranges = newRangeFile(file)
	}
	if err := s.list(ctx); err != nil {
		return nil, err
	}
	backups, err := manifest.Backups(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	used, err := s.usedByCluster(ctx, directory)
	if err != nil {
		return nil, err
	}
	v.copies = !used
	if used || len(backups) == 0 {
		if err := v.current(ctx, s, live); err != nil {
			return nil, err
		}
	}
	for _, id := range backups {
		if err := v.backup(ctx, s, id); err != nil {
			return nil, fmt.Errorf("backup %s: %w", id.Name, err)
		}
	}
	if err := v.checkUnreferenced(ctx, s); err != nil {
		return nil, err
	}
	return &v.Findings, ctx.Err()
}

// usedByCluster reports whether the store has a heartbeat or any root, even a damaged one. A copy
// of backups has neither. In a directory, the heartbeat does not count, because a member leaves it
// behind.
func (s *source) usedByCluster(ctx context.Context, directory bool) (bool, error) {
	err := objstore.ErrNotFound
	if !directory {
		_, _, err = manifest.ReadHeartbeat(ctx, s.backend)
	}
	for g := 0; g < s.found && errors.Is(err, objstore.ErrNotFound); g++ {
		_, err = manifest.ReadRoot(ctx, s.backend, uint32(g))
	}
	if err != nil && !isFinding(err) {
		return false, err
	}
	return !errors.Is(err, objstore.ErrNotFound), nil
}

// unsaved returns the initial groups that await their first checkpoint. A later group's streams are
// its parent's until then.
func (s *source) unsaved() (groups []uint32) {
	for _, root := range s.roots[:s.id.Groups] {
		if awaitsCheckpoint(root) {
			groups = append(groups, root.Group)
		}
	}
	return groups
}

type verifier struct {
	Findings
	backend  objstore.Store
	scratch  Scratch
	ranges   *rangeFile       // ranges of the needed objects that are whole
	checked  map[string]error // the objects that were read, with their damage
	archived map[string]bool  // those of them that could not be read for that reason
	needed   map[string]bool
	pinned   map[uint32]uint64 // greatest number of an object that backups may need, by group
	partial  bool              // the references of some groups are unknown

	copies   bool                // the store has only copies of backups
	complete []manifest.BackupID // the backups that the checkpoints of all groups note as written
}

// isFinding reports whether an error is about what the store holds, rather than about the attempt
// to read it.
func isFinding(err error) bool {
	undecodable := errors.Is(err, stream.ErrCodec) && !errors.Is(err, stream.ErrIndex)
	return manifest.IsLost(err) || undecodable || errors.Is(err, errSlotsUncovered)
}

// unreadable records that a part of the manifest is damaged. It returns any other error.
func (w *view) unreadable(err error) error {
	if !isFinding(err) {
		return err
	}
	w.damage, w.partial = append(w.damage, err), true
	return nil
}

// completeBackups returns the backups whose parts all groups have written, and that none has begun
// to delete. A group without slots may have no note: see complete.Check.
func completeBackups(groups []*stream.Machine) (ids []manifest.BackupID) {
	for _, note := range new(cold.BackupReader).Notes(groups[0]) {
		ids = append(ids, note.BackupID)
	}
	for _, m := range groups {
		notes := new(cold.BackupReader).Notes(m)
		ids = slices.DeleteFunc(ids, func(id manifest.BackupID) bool {
			i := slices.IndexFunc(notes, func(n cold.BackupNote) bool { return n.BackupID == id })
			if i < 0 {
				return !m.Share().Empty()
			}
			return notes[i].To == 0 || notes[i].Gone
		})
	}
	return ids
}

// current checks the state of the groups' roots.
func (v *verifier) current(ctx context.Context, s *source, live *liveStore) error {
	var w *view
	var unread error
	err := live.confirm(ctx, func(first bool) (_ []*manifest.Root, err error) {
		if !first {
			if err := s.list(ctx); err != nil {
				return nil, err
			}
		}
		if unread = s.readRoots(ctx); isFinding(unread) {
			unread = fmt.Errorf("%w (so the current state of all groups is unchecked)", unread)
		}
		w, err = v.check(ctx, s, unread)
		return s.roots, err
	})
	if err != nil {
		return err
	}
	v.Groups, v.Lost, v.complete = w.groups, w.lost, w.complete
	v.Damage = v.accept(w)
	if unread == nil {
		v.Unsaved = s.unsaved()
	}
	return nil
}

func (v *verifier) backup(ctx context.Context, s *source, id manifest.BackupID) error {
	of := &source{backend: s.backend, id: s.id, found: s.found, sizes: s.sizes}
	err := of.readParts(ctx, id)
	if errors.Is(err, complete.ErrLacksPart) {
		if len(of.parts) > 0 && (v.copies || slices.Contains(v.complete, id)) {
			v.Damage, v.partial = append(v.Damage, fmt.Errorf("backup %s: %w", id.Name, err)), true
		} else {
			v.Unfinished = append(v.Unfinished, id)
		}
		return nil
	}
	w, err := v.check(ctx, of, err)
	if errors.Is(err, objstore.ErrArchived) {
		return v.archivedBackup(ctx, of, err)
	}
	if err == nil && (len(w.damage) > 0 || slices.ContainsFunc(w.keys, func(key string) bool { return v.checked[key] != nil })) {
		err = of.confirmBackup(ctx)
	}
	if errors.Is(err, errDeletedMeanwhile) {
		return nil
	} else if err != nil {
		return err
	}
	v.Backups = append(v.Backups, id)
	for _, damage := range v.accept(w) {
		v.Damage = append(v.Damage, fmt.Errorf("backup %s: %w", id.Name, damage))
	}
	return nil
}

// archivedBackup records the archived parts and tables that keep a backup from being checked. If it
// finds none, it returns cause, so that the backup does not pass for intact.
func (v *verifier) archivedBackup(ctx context.Context, of *source, cause error) error {
	var keys []string
	for g := range uint32(of.found) {
		switch part, err := manifest.ReadBackup(ctx, of.backend, of.backup, g); {
		case err == nil:
			if err := v.readAll(ctx, part.Root.Keys()); err != nil {
				return err
			}
			keys = append(keys, part.Root.Keys()...)
		case errors.Is(err, objstore.ErrArchived):
			key := manifest.BackupKey(of.backup, g)
			keys, v.archived[key] = append(keys, key), true
		case !manifest.IsLost(err):
			return err
		}
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { return !v.archived[key] })
	if len(keys) == 0 {
		return cause
	}
	v.Backups = append(v.Backups, of.backup)
	v.accept(&view{keys: keys, partial: true}) // an archived object is no damage
	return nil
}

// view is the result of checking one set of roots. It is discarded if they turn out to be outdated.
type view struct {
	groups   []Group       // see Findings
	lost     []stream.Name // see Findings
	complete []manifest.BackupID
	keys     []string // keys of the objects that the roots need
	damage   []error  // other than that of these objects
	partial  bool     // some groups could not be read
}

// accept records what a view needs, and returns its damage. An object counts only for the first
// view that needs it.
func (v *verifier) accept(w *view) (damage []error) {
	for _, key := range w.keys {
		if err := v.checked[key]; err != nil && !v.needed[key] {
			damage = append(damage, err)
		} else if v.archived[key] && !v.needed[key] {
			v.Archived = append(v.Archived, key)
		}
		v.needed[key] = true
	}
	v.partial = v.partial || w.partial
	return append(damage, w.damage...)
}

// check checks the state that some roots describe. unread is the error of reading the roots.
func (v *verifier) check(ctx context.Context, s *source, unread error) (*view, error) {
	w := new(view)
	if unread != nil {
		return w, w.unreadable(unread)
	}
	if v.scratch.FS != nil {
		entries := newScratch(v.scratch.FS, v.scratch.Dir, cmp.Or(v.scratch.Batch, scratchBatch))
		defer entries.close()
		s.index = entries.index
	}
	for _, part := range s.parts {
		v.pinned[part.Root.Group] = max(v.pinned[part.Root.Group], part.To)
		if complete.LacksRoot(part) {
			w.damage = append(w.damage, fmt.Errorf("group %d: %w", part.Root.Group, errNoRoot))
		}
	}
	groups, err := w.load(ctx, s)
	if err != nil {
		return nil, err
	}
	w.complete, w.keys = completeBackups(groups), append(w.keys, dataKeys(groups)...)
	if err := v.readAll(ctx, w.keys); err != nil {
		return nil, err
	}
	c := coverage{ranges: v.ranges, checked: v.checked, archived: v.archived, groups: groups, slots: s.slots}
	lost := stream.Reconcile(groups, c.groupOf, 0) // renewing the TTLs would rewrite all entries
	// In a partial view, a fork whose source is missing may be whole.
	if !w.partial {
		w.lost = lost.Forks
	}
	lacking, err := c.check()
	w.damage = append(w.damage, lacking...)
	if s.parts == nil { // the groups of a backup are not reported
		w.groups = describeAll(groups)
	}
	return w, cmp.Or(err, indexErr(groups))
}

// load rebuilds the groups on all cores. One that cannot be read is empty.
func (w *view) load(ctx context.Context, s *source) ([]*stream.Machine, error) {
	roots := slices.Clone(s.roots)
	for _, added := range s.added {
		roots = append(roots, s.roots[added.parent])
	}
	groups, errs := make([]*stream.Machine, len(roots)), make([]error, len(roots))
	err := eachGroup(len(groups), func(g int) (err error) {
		groups[g], err = s.group(ctx, uint32(g), roots[g])
		errs[g] = inPart(fmt.Sprintf("group %d, whose streams could not be checked", g), err)
		if isFinding(err) {
			return nil
		}
		return errs[g]
	})
	for g, root := range roots {
		w.keys = append(w.keys, root.Keys()...)
		if errs[g] != nil {
			groups[g], w.damage, w.partial = stream.NewMachine(uint32(g)), append(w.damage, errs[g]), true
		}
	}
	return groups, err
}

// checkUnreferenced verifies and classifies the objects that no root or backup needs.
func (v *verifier) checkUnreferenced(ctx context.Context, s *source) (err error) {
	var keys []string
	for object, err := range v.backend.List(ctx, "") {
		if err != nil {
			return err
		}
		if _, ok := coldobject.ParseAnyKey(object.Key); ok && !v.needed[object.Key] {
			keys = append(keys, object.Key)
		}
	}
	if err := v.readAll(ctx, keys); err != nil {
		return err
	}
	var groups []uint32
	for _, key := range keys {
		// The object may have been deleted by now.
		if err := v.checked[key]; err != nil && !errors.Is(err, objstore.ErrNotFound) {
			if v.isLeftBehind(s, key) {
				err = fmt.Errorf("%w; %w", err, ErrUnneeded)
			}
			v.Damage = append(v.Damage, err)
		}
		if id, _ := coldobject.ParseAnyKey(key); !slices.Contains(groups, id.Group) {
			groups = append(groups, id.Group)
		}
	}
	if v.partial {
		return nil
	}
	recent := make([]bool, len(groups))
	err = eachGroup(len(groups), func(i int) (err error) {
		recent[i], err = rootIsRecent(ctx, s.backend, groups[i])
		return err
	})
	if err != nil {
		return err
	}
	for _, key := range keys {
		id, _ := coldobject.ParseAnyKey(key)
		switch {
		case recent[slices.Index(groups, id.Group)]:
			v.Pending++
		case id.Object <= v.pinned[id.Group]: // nodes of release 0.2 keep it as long as the backup
			v.Pending++
		case int(id.Group) >= len(s.roots), mayBePending(id.Object, s.roots[id.Group]):
			// The object may belong to a group that was just split off.
			v.Pending++
		default:
			v.Unknown = append(v.Unknown, key)
		}
	}
	return nil
}

// isLeftBehind reports whether an unreferenced object is older than its group's root. A newer one
// may have bytes that only the nodes know of, and so may any in a store without all roots.
func (v *verifier) isLeftBehind(s *source, key string) bool {
	id, _ := coldobject.ParseAnyKey(key)
	return !v.partial && !v.copies && int(id.Group) < len(s.roots) && id.Object <= newestObject(s.roots[id.Group])
}

// rootIsRecent reports whether a group's root was replaced within deletionDeadline. Each election
// replaces the checkpoint, also of a group whose last change is long ago.
func rootIsRecent(ctx context.Context, b objstore.Conditional, group uint32) (bool, error) {
	_, _, age, err := b.ReadAged(ctx, manifest.RootKey(group), manifest.MaxRoot)
	if isFinding(err) {
		return false, nil
	}
	return age < deletionDeadline, err
}

// mayBePending reports whether a group's leader may still reference or delete an unreferenced
// object. A leader writes objects before the root that names them, so one that is newer than all of
// the root's may hold bytes that only nodes know of.
func mayBePending(object uint64, root *manifest.Root) bool {
	return object > newestObject(root) || time.Since(time.UnixMilli(root.Cut)) < deletionDeadline
}

// newestObject returns the greatest number of the objects with a root's tables and metadata.
func newestObject(root *manifest.Root) (newest uint64) {
	for _, key := range root.Keys() {
		id, _ := coldobject.ParseAnyKey(key)
		newest = max(newest, id.Object)
	}
	return newest
}

// Summary says in one line what is wrong, or nothing.
func (f *Findings) Summary() error {
	var wrong []string
	if n := len(f.Damage); n > 0 {
		wrong = append(wrong, fmt.Sprintf("%d things are damaged or missing", n))
	}
	if n := len(f.Archived); n > 0 {
		wrong = append(wrong, fmt.Sprintf("%d objects are archived, and could not be checked", n))
	}
	if n := len(f.Unknown); n > 0 {
		wrong = append(wrong, fmt.Sprintf("nothing needs %d objects, which should be gone", n))
	}
	if wrong == nil {
		return nil
	}
	return errors.New(strings.Join(wrong, "; "))
}

// readAll reads and checks those of some objects that were not checked yet.
func (v *verifier) readAll(ctx context.Context, keys []string) error {
	// An object may have both a table and bytes of streams.
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	keys = slices.DeleteFunc(keys, func(key string) bool { _, ok := v.checked[key]; return ok })
	var mu sync.Mutex
	return eachObject(ctx, keys, func(ctx context.Context, t *transfer) error {
		n, err := v.readOne(ctx, t)
		archived := errors.Is(err, objstore.ErrArchived)
		if err != nil && !manifest.IsLost(err) && !archived {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		if archived {
			v.checked[t.key], v.archived[t.key] = nil, true
			return nil
		}
		v.checked[t.key] = inPart(t.key, err)
		if err == nil {
			v.Objects, v.Bytes = v.Objects+1, v.Bytes+n
		}
		return nil
	})
}

// readOne checks an object, keeps its ranges, and returns its size.
func (v *verifier) readOne(ctx context.Context, t *transfer) (int64, error) {
	content, err := t.read(ctx, v.backend)
	if err != nil {
		return 0, err
	}
	id, _ := coldobject.ParseAnyKey(t.key)
	index, err := coldobject.ReadIndex(ctx, loaded(content), id, int64(len(content)))
	if err != nil {
		return 0, err
	}
	return int64(len(content)), v.ranges.add(t.key, index)
}

// loaded is an object in memory.
type loaded []byte

// ReadAt implements coldobject.Source.
func (l loaded) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(l).ReadAt(dst, offset)
}
