package journal

import (
	"errors"
	"testing"

	"ursula/core/storage/vfs/faultfs"
)

func TestReserveTakesNoLockWhileTheDiskHasRoom(t *testing.T) {
	j, err := Open(Options{FS: faultfs.New(), Dir: "/journal", Shards: 1, SegmentBytes: MinSegmentBytes}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	w := j.Writer(0)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := errors.Join(w.Reserve(w.Limit()), w.ReserveHalf(1)); err != nil || j.Short() {
		t.Errorf("error %v, short %t", err, j.Short())
	}
}
