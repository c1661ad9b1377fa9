package restore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/cold/fence"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/flipfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// disk is a survivor that was read.
type disk struct {
	Survivor
	replicas  map[uint32]*replica
	damage    []error                // other than that of index tables
	truncated map[uint32]bool        // groups whose replay damage has stopped
	gaps      bool                   // the journal is damaged
	store     manifest.StoreIdentity // zero if it is not known
}

func (d *disk) groups() []uint32 { return slices.Sorted(maps.Keys(d.replicas)) }

// readDisk replays the groups of a directory. fallbacks supply the entries that damaged tables have
// lost, by group. Any error of the disk ends the call, because only bytes that were read can prove
// damage.
func readDisk(s Survivor, scratch *scratch, fallbacks map[uint32]*stream.Fallback) (*disk, error) {
	d, files := &disk{Survivor: s, replicas: make(map[uint32]*replica), truncated: make(map[uint32]bool)}, &watchedFS{FS: s.FS}
	err := d.read(files, scratch, fallbacks)
	if failure := files.failure.Load(); failure != nil {
		return nil, fmt.Errorf("%s cannot be read, which proves no damage; repeat the command, or recover from a copy of what is readable: %w",
			s.Dir, *failure)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Dir, err)
	}
	if r := d.replicas[0]; r != nil {
		d.store, _ = fence.IdentityOf(r.Machine)
	}
	return d, nil
}

func (d *disk) read(files vfs.FS, scratch *scratch, fallbacks map[uint32]*stream.Fallback) error {
	folders, err := datadir.Groups(files, d.Dir)
	if err != nil {
		return err
	}
	if files, err = d.correct(files, folders); err != nil {
		return err
	}
	logs, err := d.openLogs(files)
	if err != nil {
		return err
	}
	defer logs.Close()
	index := scratch.over(files, d.Dir)
	children := make(map[uint32]*stream.Child) // a child's number is greater than its parent's
	parents := make(map[uint32]*replica)       // by child
	for group := range uint32(stream.MaxGroups) {
		stored, first := slices.Contains(folders, group), children[group]
		if !stored && first == nil && int(group) >= d.Identity.Groups {
			continue
		}
		var share slot.Share
		if int(group) < d.Identity.Groups {
			share = slot.First(uint32(d.Identity.Groups), group)
		}
		snapshots := raftgroup.NewSnapshots(raftsnap.OpenReadOnly(files, datadir.GroupPath(d.Dir, group)))
		r, err := raftgroup.ReplayWith(fallbacks[group], group, share, first, logs.Log(group), snapshots, index)
		if err := d.add(group, r, err); err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		if r == nil {
			continue
		}
		if first != nil && first.Index > parents[group].Committed && r.End == (raftgroup.End{Term: first.Term, Index: first.Index}) {
			d.replicas[group].splitFrom = parents[group]
		}
		for _, child := range r.Children {
			children[child.Group], parents[child.Group] = child, d.replicas[group]
		}
	}
	return d.noteOrphans(logs)
}

// noteOrphans lists the groups that were split off, and have a log but no state to apply it to.
// Until its first snapshot, such a group starts from its parent's state at the split, which damage
// may have kept the replay from reaching.
func (d *disk) noteOrphans(logs raftgroup.Logs) error {
	if len(d.truncated) == 0 || d.gaps {
		// The loss that is listed for a damaged journal covers all groups.
		return nil
	}
	for group := uint32(d.Identity.Groups); group < stream.MaxGroups; group++ {
		if d.replicas[group] != nil || d.truncated[group] {
			continue
		}
		switch last, err := logs.Log(group).LastIndex(); {
		case err != nil:
			return fmt.Errorf("group %d: %w", group, err)
		case last > 0:
			d.truncated[group] = true
			d.damage = append(d.damage, fmt.Errorf("group %d: the changes that only %s has: "+
				"it has no snapshot yet, and the state from which it was split off cannot be read", group, d.Dir))
		}
	}
	return nil
}

// correct returns the files with the flipped bits of the journal and the Raft snapshots undone. No
// second checksum confirms these corrections, so they are listed with the damage.
func (d *disk) correct(files vfs.FS, groups []uint32) (vfs.FS, error) {
	flips := make(flipfs.Flips)
	if err := journal.FindFlips(files, datadir.JournalPath(d.Dir), flips); err != nil {
		return nil, err
	}
	for _, group := range groups {
		if err := raftsnap.FindFlips(files, datadir.GroupPath(d.Dir, group), flips); err != nil {
			return nil, err
		}
	}
	for _, found := range []flipfs.Flips{d.Corrected, flips} {
		for _, name := range slices.Sorted(maps.Keys(found)) {
			for _, b := range found[name] {
				d.damage = append(d.damage, correction(name, b.Offset()))
			}
		}
	}
	return flips.Correct(files), nil
}

// correction lists a flipped bit that was undone.
func correction(file string, offset int64) error {
	return fmt.Errorf("probably nothing: the checksum of %s corrects a flipped bit at offset %d", file, offset)
}

// openLogs opens the journal. That of a member is used up to its first damage, and that of a
// standalone node beyond.
func (d *disk) openLogs(files vfs.FS) (raftgroup.Logs, error) {
	logs, err := raftlog.OpenReadOnly(files, datadir.JournalPath(d.Dir))
	if err != nil {
		return nil, err
	}
	if lacking, err := datadir.LacksSegments(files, d.Dir); err != nil {
		return nil, errors.Join(err, logs.Close())
	} else if lacking {
		logs.Damage = fmt.Errorf("%s has no segment", datadir.JournalPath(d.Dir))
	}
	if logs.Damage == nil {
		return logs, nil
	}
	d.gaps = true
	d.damage = append(d.damage, fmt.Errorf("any changes that need a damaged part of the journal: %w", withoutAdvice(logs.Damage)))
	if d.Identity.Cluster != "" {
		return logs, nil
	}
	if err := logs.Close(); err != nil {
		return nil, err
	}
	return raftlog.OpenIntact(files, datadir.JournalPath(d.Dir))
}

// add records the result of a replay. It returns an error that is no damage.
func (d *disk) add(group uint32, state *raftgroup.Replayed, err error) error {
	switch _, corrupt := errors.AsType[*journal.CorruptionError](err); {
	case err == nil:
	case errors.Is(err, raftgroup.ErrNoState):
		if d.gaps {
			d.truncated[group] = true
		}
	case !corrupt && !raftgroup.IsDamage(err):
		return err
	case state == nil || state.Machine.Time() == 0:
		d.truncated[group] = true
		d.damage = append(d.damage, fmt.Errorf("group %d: the changes that only %s has: %w", group, d.Dir, withoutAdvice(err)))
	default:
		d.truncated[group] = true
		d.damage = append(d.damage, fmt.Errorf("group %d: the changes after %s that only %s has: %w",
			group, time.UnixMilli(state.Machine.Time()).UTC().Format(time.DateTime), d.Dir, withoutAdvice(err)))
	}
	if state == nil {
		return nil
	}
	r, committed := &replica{Replayed: state, disk: d}, state.Committed
	if d.Identity.Cluster == "" { // a standalone node commits what it has synced
		state.Last, committed = nil, state.Applied
	}
	if r.lineage, err = node.LineageOf(state.Machine, state.Applied); err == nil {
		r.committed, err = node.LineageOf(state.Machine, committed)
	}
	d.replicas[group] = r
	return err
}

// withoutAdvice says where a file is damaged. The errors of the formats go on to advise emptying
// the directory, which is for a member of a running cluster and would destroy the only copy here.
func withoutAdvice(err error) error {
	if e, ok := errors.AsType[*journal.CorruptionError](err); ok {
		return fmt.Errorf("%s is damaged at offset %d: %w", e.File, e.Offset, e.Err)
	}
	if e, ok := errors.AsType[*raftsnap.CorruptionError](err); ok {
		return fmt.Errorf("%w: %s at offset %d", raftsnap.ErrCorrupt, e.File, e.Offset)
	}
	return err
}

// watchedFS keeps the first error of reading a file that exists. The readers of the formats report
// some of these as damage.
type watchedFS struct {
	vfs.FS
	failure atomic.Pointer[error]
}

func (w *watchedFS) note(err error) {
	if err != nil && err != io.EOF && !errors.Is(err, fs.ErrNotExist) {
		w.failure.CompareAndSwap(nil, &err)
	}
}

// Open implements vfs.FS.
func (w *watchedFS) Open(name string) (vfs.File, error) {
	f, err := w.FS.Open(name)
	w.note(err)
	if err != nil {
		return nil, err
	}
	return watchedFile{f, w}, nil
}

type watchedFile struct {
	vfs.File
	fs *watchedFS
}

// ReadAt implements io.ReaderAt.
func (f watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	f.fs.note(err)
	return n, err
}

// Size implements vfs.File.
func (f watchedFile) Size() (int64, error) {
	size, err := f.File.Size()
	f.fs.note(err)
	return size, err
}
