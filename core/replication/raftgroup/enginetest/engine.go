package enginetest

import (
	"context"
	"log/slog"
	"testing"

	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// Propose commits a command, and fails the test on any error.
func Propose(t *testing.T, e group.Engine, c stream.Command) {
	t.Helper()
	c.Now = 1
	if r, err := e.Propose(t.Context(), &c); err != nil || r.Err != nil {
		t.Fatalf("propose: %v, %v", err, r.Err)
	}
}

// Appended returns a command that appends data to a stream.
func Appended(name stream.Name, data string) *stream.Command {
	return &stream.Command{
		Op: stream.OpAppend, Name: name, ContentType: stream.DefaultContentType, Data: []byte(data), Now: 1,
	}
}

// Defaults are the options of a group with one voter, without its stores.
func Defaults(t testing.TB) raftgroup.Options {
	return raftgroup.Options{
		NodeID: "1", Bootstrap: []string{"1"}, TrailingLogs: 1,
		Logger:  slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { t.Error(err) },
	}
}

// Open starts a group of one voter, and waits until it leads.
func Open(t *testing.T, o raftgroup.Options) *raftgroup.Engine {
	t.Helper()
	d := Defaults(t)
	d.Logs, d.Stable, d.Snapshots, d.Observer, d.Reserve = o.Logs, o.Stable, o.Snapshots, o.Observer, o.Reserve
	e, err := raftgroup.Open(d)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	if err := e.Confirm(context.Background()); err != nil {
		t.Fatalf("Confirm: %v", err)
	}
	return e
}

// CloseEngine closes an engine, and fails the test on an error.
func CloseEngine(t testing.TB, e *raftgroup.Engine) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// Disk is the journal and the snapshot store of a node.
type Disk struct {
	Logs  *raftlog.Set
	snaps *raftsnap.Store
}

// OpenDisk opens or creates the stores in a file system.
func OpenDisk(t *testing.T, fs vfs.FS) Disk {
	t.Helper()
	logs, err := raftlog.Open(journal.Options{
		FS: fs, Dir: "journal", Shards: 1, SegmentBytes: 256 << 10, OnFatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatalf("open journal: %v", err)
	}
	snaps, err := raftsnap.Open(fs, "snapshots")
	if err != nil {
		t.Fatalf("open snapshots: %v", err)
	}
	return Disk{logs, snaps}
}

// Options returns the options that put a group on the disk.
func (d Disk) Options(observer group.Observer) raftgroup.Options {
	log := d.Logs.Log(0)
	return raftgroup.Options{
		Logs: log, Stable: log, Snapshots: raftgroup.NewSnapshots(d.snaps), Reserve: log.Reserve, Observer: observer,
	}
}

// Close closes the journal.
func (d Disk) Close(t *testing.T) {
	t.Helper()
	if err := d.Logs.Close(); err != nil {
		t.Errorf("close journal: %v", err)
	}
}

// NewestSnapshot returns the snapshot file of a disk, which must have exactly one.
func NewestSnapshot(t *testing.T, fs *faultfs.FS) (name string, size int64) {
	t.Helper()
	names, err := fs.List("snapshots")
	if err != nil || len(names) != 1 {
		t.Fatalf("snapshots: %v, %v", names, err)
	}
	name = "snapshots/" + names[0]
	if size, err = fs.Stat(name); err != nil {
		t.Fatal(err)
	}
	return name, size
}
