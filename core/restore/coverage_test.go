package restore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

func TestAllLostRangesAndEmptyObjectsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		create(t, n, 0) // 6 bytes
		checkpoint()
		for _, text := range []string{"LOST", "LOST", "kept", "LOST", "kept"} {
			// The padding keeps the text out of a digest's state.
			add(t, n, 0, text+strings.Repeat(".", 96))
			checkpoint()
		}
		var lost []string
		for object, err := range s.List(ctx, "") {
			if _, ok := coldobject.ParseKey(object.Key); ok {
				var content []byte
				if content, _, err = s.Read(ctx, object.Key, 1<<30); err == nil && coldobjecttest.Contains(content, "LOST") {
					lost, err = append(lost, object.Key), s.Delete(ctx, object.Key)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		// The backup rewrites the lost tables.
		if err := n.Cold().Backups.CreateBackup(ctx, "b", "r"); err != nil {
			t.Fatal(err)
		}
		checkpoint()
		closeNode(t, n)
		found, err := restore.Verify(ctx, s)
		if err != nil || !strings.Contains(fmt.Sprint(found.Damage), ": bytes 6 to 206 are missing; bytes 306 to 406 are missing") {
			t.Errorf("found %+v, %v", found, err)
		}
		for _, key := range lost {
			if err := s.Put(ctx, key, nil); err != nil {
				t.Fatal(err)
			}
		}
		if all, err := restore.ListBackups(ctx, s); err != nil || !slices.Equal(all[0].Missing, lost) {
			t.Errorf("with %q empty, the store lists %+v, %v", lost, all, err)
		}
	})
}
