package restore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// Right after a split no heartbeat lists the new group, which a checkpoint of the old one usually
// waits for.
func TestACleanStopDuringASplitLosesNothing(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			n := open(t, s.options(t, faultfs.New()))
			for i := range 30 {
				create(t, n, i)
			}
			split(t, n, 1, false)
			time.Sleep(after)
			for i := range 30 {
				add(t, n, i, ", last")
			}
			if err := n.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			n = restored(t, s, restore.Options{})
			defer n.Close()
			for i := range 30 {
				if got, _ := content(t, n, name(i)); got != fmt.Sprint("kept ", i, ", last") {
					t.Errorf("%v after the split, %s has %q", after, name(i), got)
				}
			}
		})
	}
}

type slowReplace struct{ shared }

func (s slowReplace) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	time.Sleep(100 * time.Millisecond)
	return s.shared.Replace(ctx, key, old, parts...)
}

// A node serves before its first write to the store, which still shows the clean stop.
func TestARestoreNoticesANodeThatHasJustStarted(t *testing.T) {
	for _, downtime := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s, disk := newShared(t), faultfs.New()
			n := open(t, s.options(t, disk))
			fill(t, n)
			if err := n.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(downtime)
			n = open(t, shared{slowReplace{s}}.options(t, disk))
			defer closeNode(t, n)
			add(t, n, 0, ", acknowledged")
			if _, err := restore.Restore(t.Context(), s, restore.Options{Node: s.options(t, faultfs.New())}); !errors.Is(err, restore.ErrAlive) {
				t.Errorf("after a downtime of %v: %v, want %v", downtime, err, restore.ErrAlive)
			}
		})
	}
}
