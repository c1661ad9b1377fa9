package cold_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// An object whose last piece never comes must not outlive its streams, although the group is idle.
func TestAnUnfinishedObjectIsDeleted(t *testing.T) {
	for name, tc := range map[string]struct {
		failure   error
		newLeader bool
	}{
		"unknown outcome": {errPerhaps, false},
		"full disk":       {group.ErrNoSpace, false}, // a known outcome
		"new leader":      {errPerhaps, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				var object uint64
				w.group.view(func(*stream.Machine) { w.group.flushRanges = 1 })
				w.group.recommit(func(c *stream.Command) (applied bool, err error) {
					if c.Flush != nil && object == 0 && c.Flush.More {
						object = c.Flush.Object
					} else if object != 0 {
						return false, tc.failure
					}
					return true, nil
				})
				names := []stream.Name{"v1/a", "v1/b", "v1/c"}
				for _, name := range names {
					w.create(name, fmt.Sprint("bytes of ", name))
				}
				pass(2 * testInterval)
				for _, name := range names {
					w.delete(name)
				}
				w.group.view(func(m *stream.Machine) {
					if object == 0 || !m.Refers(object) {
						t.Errorf("object %d is not unfinished", object)
					}
				})
				if tc.newLeader {
					w.stop()
					w.stop = nil
					w.group.succeed(true)
				}
				w.group.recommit(nil)
				if w.stop == nil {
					w.restart(t)
				}
				pass(10 * testGrace)
				if _, err := w.store.Stat(t.Context(), coldobject.ID{Object: object}.Key()); err == nil {
					t.Error("the object still exists")
				}
				w.checkPublished(t)
			})
		})
	}
}
