package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

const (
	minSegmentBytes = 64 << 10
	storeBytes      = 1 << 20 // bytes of entries that share a sync
)

// stageGroups writes the staged journal and snapshots.
func stageGroups(o *Options) (err error) {
	from, err := openJournal(o.FS, o.Dir, minSegmentBytes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	if err := checkLogs(o, from.Groups()); err != nil {
		return err
	}
	_, live := from.Held() // a spare segment takes space, so a small journal gets small segments
	to, err := openJournal(stagedFS{o.FS}, o.Dir, min(live/8/minSegmentBytes*minSegmentBytes+minSegmentBytes, journal.DefaultSegmentBytes))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	for _, id := range from.Groups() {
		g := &group{id: id, old: newOldState(), replica: stream.OldestMachine(id), from: from.Log(id), to: to.Log(id)}
		if err := g.stage(o); err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
	}
	return nil
}

// checkLogs refuses a snapshot of a group that the journal does not know. It would be removed
// unconverted.
func checkLogs(o *Options, groups []uint32) error {
	known := make(map[string]bool)
	for _, id := range groups {
		known[groupFolder(o, id)] = true
	}
	dirs, err := numberedDirs(o.FS, path.Join(o.Dir, groupsDir), "")
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		names, err := o.FS.List(dir)
		if err != nil {
			return err
		}
		if !known[dir] && slices.ContainsFunc(names, raftsnap.IsSnapshot) {
			return fmt.Errorf("%s has a snapshot, but the journal has no record of the group: put the missing segments back", dir)
		}
	}
	return nil
}

func groupFolder(o *Options, id uint32) string {
	return path.Join(o.Dir, groupsDir, fmt.Sprintf("%05d", id))
}

func openJournal(files vfs.FS, dir string, segmentBytes int64) (*raftlog.Set, error) {
	return raftlog.Open(journal.Options{
		FS:           files,
		Dir:          path.Join(dir, journalDir),
		Shards:       1,
		SegmentBytes: segmentBytes,
		OnFatal:      func(error) {}, // the write that failed returns the error
	})
}

// group converts one group.
type group struct {
	id       uint32
	from, to *raftlog.Log
	base     raft.SnapshotMeta // zero without a snapshot
	old      *oldState         // the group as 0.1 has it
	replica  *stream.Machine   // the group as today's code reads the converted files, as a check
}

func (g *group) stage(o *Options) error {
	if err := g.stageSnapshot(o.FS, groupFolder(o, g.id)); err != nil {
		return err
	}
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		value, err := g.from.Get([]byte(key))
		if err == nil {
			err = g.to.Set([]byte(key), value)
		}
		if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
			return err
		}
	}
	return g.stageLog()
}

// stageSnapshot converts the newest snapshot, if there is one.
func (g *group) stageSnapshot(files vfs.FS, dir string) (err error) {
	from, err := raftsnap.Open(files, dir)
	if err != nil {
		return err
	}
	ids, err := from.List()
	if err != nil || len(ids) == 0 {
		return err
	}
	meta, _, content, err := from.Open(ids[0])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, content.Close()) }()
	if err := json.Unmarshal(meta, &g.base); err != nil {
		return fmt.Errorf("snapshot %s: %w", ids[0], err)
	}
	to, err := raftsnap.Open(stagedFS{files}, dir)
	if err != nil {
		return err
	}
	w, err := to.Create(g.base.Index, meta)
	if err != nil {
		return err
	}
	if _, err = io.CopyN(w, content, appliedIndexBytes); err == nil {
		err = convertSnapshot(w, content, g.id, g.old)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("snapshot %s: %w", ids[0], err), w.Abort())
	}
	if err := w.Commit(); err != nil {
		return err
	}
	return g.readBack(to, w.ID())
}

// appliedIndexBytes precede the group's state in a snapshot file.
const appliedIndexBytes = 8

func (g *group) readBack(store *raftsnap.Store, id string) error {
	_, _, content, err := store.Open(id)
	if err != nil {
		return err
	}
	if _, err = io.CopyN(io.Discard, content, appliedIndexBytes); err == nil {
		g.replica, err = stream.ReadSnapshot(content)
	}
	return errors.Join(err, content.Close())
}

// stageLog translates the entries after the snapshot. Earlier ones are dropped: the state before
// them is unknown.
func (g *group) stageLog() error {
	last, err := g.lastIndex()
	if err != nil {
		return err
	}
	var entries []*raft.Log
	size := 0
	for index := g.base.Index + 1; index <= last; index++ {
		entry, err := g.translate(index)
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		entries, size = append(entries, entry), size+len(entry.Data)
		if size >= storeBytes || index == last {
			if err := g.to.StoreLogs(entries); err != nil {
				return err
			}
			entries, size = nil, 0
		}
	}
	return nil
}

// lastIndex returns where the log ends, or 0 if the snapshot has replaced it: a crash came between
// the installation of the snapshot and the removal of a log that conflicts with it.
func (g *group) lastIndex() (uint64, error) {
	var entry raft.Log
	switch err := g.from.GetLog(g.base.Index, &entry); {
	case err == nil && entry.Term != g.base.Term:
		return 0, nil
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return 0, err
	}
	return g.from.LastIndex()
}

func (g *group) translate(index uint64) (*raft.Log, error) {
	entry := new(raft.Log)
	err := g.from.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		return nil, errors.New("it is neither in the log nor in a snapshot: put the missing snapshot file back")
	}
	// 0.2 may have added entries of its own before it gave up on the directory.
	if err != nil || entry.Type != raft.LogCommand || len(entry.Data) == 0 || entry.Data[0] != oldBatchVersion {
		return entry, err
	}
	entry.Data, err = g.old.translate(entry.Term, entry.Data)
	if err != nil {
		return nil, err
	}
	return entry, replay(g.replica, entry.Term, entry.Data)
}

// replay applies a translated batch. A refusal would drop an acknowledged write, so it stops the
// migration. Metadata commands are copied unchecked, and fail today if they failed then.
func replay(m *stream.Machine, term uint64, batch []byte) (refused error) {
	err := stream.EachInBatch(batch, func(c *stream.Command) {
		c.Term = term
		if result, _ := m.Apply(c, nil); result.Err != nil && c.Op != stream.OpMetadata && refused == nil {
			refused = fmt.Errorf("translated operation %d on %q is refused: %w", c.Op, c.Name, result.Err)
		}
	})
	return errors.Join(err, refused)
}
