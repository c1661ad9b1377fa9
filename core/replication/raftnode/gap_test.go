package raftnode_test

import (
	"errors"
	"log/slog"
	"path"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// A snapshot file that somebody removed is named as the trouble; without it the
// group's beginning is lost, and starting anyway would hide that.
func TestAMissingSnapshotIsRefused(t *testing.T) {
	fs := faultfs.New()
	d := enginetest.OpenDisk(t, fs)
	e := enginetest.Open(t, d.Options(&grouptest.Recorder{}))
	enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
	for range 3 {
		enginetest.Propose(t, e, stream.Command{
			Op: stream.OpAppend, Name: "v1/a", Data: []byte("x"), ContentType: stream.DefaultContentType,
		})
	}
	if err := e.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	d.Close(t)
	names, err := fs.List("snapshots")
	if err != nil || len(names) == 0 {
		t.Fatalf("snapshots: %q, %v", names, err)
	}
	for _, name := range names {
		if err := fs.Remove(path.Join("snapshots", name)); err != nil {
			t.Fatal(err)
		}
	}
	d = enginetest.OpenDisk(t, fs)
	defer d.Close(t)
	o := d.Options(&grouptest.Recorder{})
	_, transport := raft.NewInmemTransport("1")
	o.NodeID, o.Transport, o.Logger = "1", transport, slog.New(slog.DiscardHandler)
	if _, err := raftgroup.Open(o); !errors.Is(err, raftnode.ErrGap) {
		t.Errorf("Open: %v, want ErrGap", err)
	}
}
