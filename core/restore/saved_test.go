package restore_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/storage/vfs/faultfs"
)

// restore --as-of relies on this to tell an idle group from one whose checkpoint lacks an append.
func TestTheHeartbeatShowsWhichCheckpointsLackChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		o := s.options(t, faultfs.New())
		o.CheckpointEvery = time.Hour
		n := open(t, o)
		defer closeNode(t, n)
		unsaved := func() int {
			time.Sleep(2 * manifest.HeartbeatEvery)
			h, _, err := manifest.ReadHeartbeat(t.Context(), s)
			if err != nil {
				t.Fatal(err)
			}
			return len(slices.DeleteFunc(h.Groups, func(g manifest.GroupStatus) bool { return g.Saved }))
		}
		create(t, n, 0)
		time.Sleep(time.Hour + time.Minute)
		if got := unsaved(); got != 0 {
			t.Errorf("after a checkpoint, %d groups lack changes", got)
		}
		add(t, n, 0, ", more")
		if got := unsaved(); got != 1 {
			t.Errorf("after an append, %d groups lack changes", got)
		}
	})
}
