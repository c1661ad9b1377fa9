package node

import (
	"errors"
	"fmt"
	"runtime"
	"slices"

	"ursula/core/node/datadir"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/index"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// startBytes is the free space below which Claim deletes unused files before the node's first
// write.
const startBytes = 16 << 20

// Claim is datadir.Claim for a node that is about to start. If the disk is nearly full, it frees
// what earlier processes have left: the journal's preallocated space, unfinished snapshots and
// unused index tables. The components that own these files would free them too late, after others
// have needed the space. Reporting damage is left to those components.
func Claim(o datadir.Options) (*datadir.Directory, error) {
	d, err := datadir.Claim(o)
	if err != nil || !o.Engine.Durable() || !d.Formed() {
		return d, err
	}
	if free, err := o.FS.Free(o.Dir); err != nil || free >= startBytes {
		return d, nil
	}
	if err = removeUnfinished(o.FS, o.Dir); err == nil { // the newest snapshots are durable then
		err = removeUnusedTables(o.FS, o.Dir)
	}
	err = errors.Join(err, journal.Trim(o.FS, datadir.JournalPath(o.Dir), suspectCut(d)))
	if err != nil && o.Logger != nil {
		o.Logger.Warn("the disk is nearly full, and not all unused files can be freed", "error", err)
	}
	return d, nil
}

// removeUnfinished removes the snapshots that a crash has interrupted.
func removeUnfinished(files vfs.FS, dir string) error {
	ids, err := datadir.Groups(files, dir)
	for _, id := range ids {
		_, failed := raftsnap.Open(files, datadir.GroupPath(dir, id))
		err = errors.Join(err, failed)
	}
	return err
}

// removeUnusedTables removes the index tables that no snapshot refers to. It keeps all if a
// snapshot cannot be read, or is missing: an operator may put it back. Only the journal tells that
// one is missing.
func removeUnusedTables(files vfs.FS, dir string) error {
	logs, err := raftlog.OpenReadOnly(files, datadir.JournalPath(dir))
	if err != nil {
		return err
	}
	defer logs.Close()
	ids, err := datadir.Groups(files, dir)
	if err := errors.Join(err, logs.Damage); err != nil {
		return err
	}
	tables := &keptTables{Store: index.New(index.Options{FS: files, Dir: datadir.IndexPath(dir), MaxOpen: maxOpenTables})}
	defer tables.Close()
	ids = append(ids, logs.Groups()...)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		snapshots := raftgroup.NewSnapshots(raftsnap.OpenReadOnly(files, datadir.GroupPath(dir, id)))
		if err := raftgroup.OpenTables(logs.Log(id), snapshots, tables); err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
	}
	defer runtime.KeepAlive(tables) // Clean deletes unreachable tables
	return tables.Clean()
}

// keptTables keeps a reference to each table that is opened.
type keptTables struct {
	*index.Store
	kept []stream.Table
}

// Open implements stream.Tables.
func (k *keptTables) Open(id uint64, size int64) stream.Table {
	t := k.Store.Open(id, size)
	t.Retain()
	k.kept = append(k.kept, t)
	return t
}
