package raftgroup_test

import (
	"testing"

	"ursula/core/replication/group"
	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestAcceptanceInMemory(t *testing.T) {
	grouptest.Run(t, func(t *testing.T, observer group.Observer) group.Engine {
		return enginetest.Open(t, raftgroup.Options{Observer: observer})
	})
}

func TestAcceptanceOnDisk(t *testing.T) {
	grouptest.Run(t, func(t *testing.T, observer group.Observer) group.Engine {
		disk := enginetest.OpenDisk(t, faultfs.New())
		t.Cleanup(func() { disk.Close(t) })
		return enginetest.Open(t, disk.Options(observer))
	})
}

// A group that is opened again has what it acknowledged, whether that is in the
// snapshot, in the log, or in both.
func TestReopen(t *testing.T) {
	fs := faultfs.New()
	want := ""
	for round := range 4 {
		disk := enginetest.OpenDisk(t, fs)
		e := enginetest.Open(t, disk.Options(&grouptest.Recorder{}))
		if err := e.Confirm(t.Context()); err != nil {
			t.Fatal(err)
		}
		if round == 0 {
			enginetest.Propose(t, e, stream.Command{Op: stream.OpCreate, Name: "v1/a", Expiry: stream.Forever()})
		}
		for _, s := range []string{"x", "y"} {
			enginetest.Propose(t, e, stream.Command{
				Op: stream.OpAppend, Name: "v1/a", Data: []byte(s), ContentType: stream.DefaultContentType,
			})
			want += s
			if round%2 == 1 {
				if err := e.Compact(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got := grouptest.Content(t, e, "v1/a"); got != want {
			t.Fatalf("round %d: content is %q, want %q", round, got, want)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		disk.Close(t)
	}
}
