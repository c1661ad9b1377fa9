package restore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore/objstoretest"
	"ursula/core/restore"
)

// Retire deletes the originals, so its copies are the only ones.
func TestRetireCopiesNoDamagedResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := on(t, filled(t).store)
		original := objectsIn(t, s)
		time.Sleep(time.Minute)
		to, err := restore.Retire(t.Context(), &objstoretest.Noisy{Conditional: s, Flips: 2}, nil)
		if err != nil {
			t.Fatal(err)
		}
		retired := objectsIn(t, s)
		for key, content := range original {
			if retired[to+"/"+key] != content {
				t.Errorf("the copy of %s differs", key)
			}
		}
	})
}

func TestADamagedResponseIsNoFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &objstoretest.Noisy{Conditional: on(t, filled(t).store), Flips: 3}
		if f, err := restore.VerifyWith(t.Context(), s, scratch(t)); err != nil || f.Summary() != nil || f.Objects == 0 {
			t.Errorf("%v; %+v", err, f)
		}
	})
}
