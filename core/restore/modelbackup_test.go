package restore_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// keptBackup is a complete backup in the current store, and the model at its time.
type keptBackup struct {
	name    string
	streams map[stream.Name]*writtenStream
	deleted map[stream.Name]time.Time
}

func cloneStreams(streams map[stream.Name]*writtenStream) map[stream.Name]*writtenStream {
	clone := make(map[stream.Name]*writtenStream)
	for name, s := range streams {
		clone[name] = new(*s)
		clone[name].records = slices.Clone(s.records)
	}
	return clone
}

// backUp makes a backup, and deletes the oldest of three.
func (l *life) backUp() {
	l.serial++
	name := fmt.Sprint("b", l.serial)
	backUp(l.t, l.node, name)
	l.backups = append(l.backups, keptBackup{name, cloneStreams(l.streams), maps.Clone(l.deleted)})
	if len(l.backups) < 3 {
		return
	}
	if err := l.node.Cold().Backups.DeleteBackup(l.t.Context(), l.backups[0].name); err != nil {
		l.t.Errorf("delete the backup %s: %v", l.backups[0].name, err)
	}
	l.dropped, l.backups = append(l.dropped, l.backups[0].name), l.backups[1:]
}

// verify checks the store. If a node has stopped while it deleted a backup, and no checkpoint has
// the deletion, then that backup is rightly reported as incomplete.
func (l *life) verify() {
	f, err := restore.Verify(l.t.Context(), l.bucket)
	if err != nil {
		l.t.Fatal(err)
	}
	f.Damage = slices.DeleteFunc(f.Damage, func(damage error) bool {
		return slices.ContainsFunc(l.dropped, func(name string) bool {
			return strings.HasPrefix(damage.Error(), "backup "+name+": it lacks the part of a group")
		})
	})
	if f.Summary() != nil {
		l.t.Errorf("the store has the damage %v, and the needless objects %v", f.Damage, f.Unknown)
	}
}

// restoreBackup goes back or forward to any backup: in place, into another store, or in a copy. It
// must have exactly the streams of its time.
func (l *life) restoreBackup() {
	if len(l.backups) == 0 {
		return
	}
	closeNode(l.t, l.node)
	b, from := l.backups[l.random.IntN(len(l.backups))], l.bucket
	o := restore.Options{Backup: b.name, Force: true}
	switch l.random.IntN(4) {
	case 0:
		l.bucket, l.backups = newShared(l.t), nil
		o.To = l.bucket
	case 1:
		l.bucket = newShared(l.t)
		for _, kept := range l.backups {
			copyBackup(l.t, from, l.bucket, kept.name)
		}
		from = l.bucket
	}
	l.disk = faultfs.New()
	o.Node = l.bucket.options(l.t, l.disk)
	if _, err := restore.Restore(l.t.Context(), from, o); err != nil {
		l.t.Fatalf("restore the backup %s: %v", b.name, err)
	}
	l.node, l.streams, l.deleted = open(l.t, o.Node), cloneStreams(b.streams), maps.Clone(b.deleted)
	l.restoredBackups++
	for name := range l.list() {
		if l.streams[name] == nil {
			l.t.Errorf("the backup %s has %s, which did not exist at its time", b.name, name)
		}
	}
	l.check()
	time.Sleep(safeAfter) // until the checkpoints have the restored state
}
