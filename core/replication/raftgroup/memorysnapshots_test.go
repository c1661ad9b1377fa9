package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

func TestOnlyTheNewestCompleteSnapshotIsKeptInMemory(t *testing.T) {
	store := Options{}.withDefaults().Snapshots
	begin := func(index uint64) raft.SnapshotSink {
		t.Helper()
		sink, err := store.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 0, nil)
		if err == nil {
			_, err = fmt.Fprint(sink, index)
		}
		if err != nil {
			t.Fatal(err)
		}
		return sink
	}
	expect := func(step string, err error, want string) {
		t.Helper()
		list, listErr := store.List()
		if err := errors.Join(err, listErr); err != nil || len(list) != 1 {
			t.Fatalf("%s: got %d snapshots and the error %v, want one", step, len(list), err)
		}
		_, reader, err := store.Open(list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(reader); err != nil || string(got) != want {
			t.Errorf("%s: got snapshot %s and the error %v, want %s", step, got, err, want)
		}
	}

	expect("closed", begin(10).Close(), "10")
	broken := begin(20)
	expect("unfinished", nil, "10")
	expect("cancelled", errors.Join(broken.Cancel(), broken.Close()), "10")
	overtaken := begin(30)
	expect("closed in the other order", errors.Join(begin(40).Close(), overtaken.Close()), "40")
}
