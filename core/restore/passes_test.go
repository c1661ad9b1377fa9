package restore_test

import (
	"path"
	"sync"
	"testing"
	"testing/synctest"

	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// Each pass that changes all streams writes a table. These streams have no secondary keys.
func TestARestoreWritesTwoScratchTablesForEachGroupAndCopiesOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := filled(t)
		s := on(t, d.store)
		o := s.options(t, d.node)
		o.CacheStreams = 2
		var mu sync.Mutex
		created := make(map[string]int) // by suffix
		d.node.Observe(func(op faultfs.Op, name string) {
			mu.Lock()
			defer mu.Unlock()
			if op == faultfs.OpCreate {
				created[path.Ext(name)]++
			}
		})
		var progress restore.Progress
		if _, err := restore.Restore(restore.WithProgress(t.Context(), &progress), s, restore.Options{Node: o}); err != nil {
			t.Fatal(err)
		}
		d.node.Observe(nil)
		if created[".scratch"] != 2*o.Groups || created[".sst"] != o.Groups {
			t.Errorf("%d groups have created the files %v", o.Groups, created)
		}
		if status := progress.Status(); status != (restore.Status{}) {
			t.Errorf("the restore has ended with %+v", status)
		}
		checkAndClose(t, open(t, o))
	})
}
