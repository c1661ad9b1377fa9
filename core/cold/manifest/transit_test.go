package manifest_test

import (
	"errors"
	"testing"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
)

// overNoise calls try with stores that damage more and more responses. It must return want, unless
// every attempt of a read was damaged.
func overNoise(t *testing.T, b objstore.Conditional, want error, try func(objstore.Conditional) error) {
	t.Helper()
	for _, flips := range []int{0, 1, 3, 100} {
		if flips == 100 {
			want = objstore.ErrUnavailable
		}
		if err := try(&objstoretest.Noisy{Conditional: b, Flips: flips}); !errors.Is(err, want) || errors.Is(err, manifest.ErrDamaged) {
			t.Errorf("%d damaged responses: %v, want %v", flips, err, want)
		}
	}
}

func TestADamagedResponseStillFencesTheHeartbeat(t *testing.T) {
	write := func(b objstore.Conditional, term uint64) error {
		return manifest.NewHeartbeatWriter(b, store).Write(t.Context(), term, []manifest.GroupStatus{{Term: term}}, time.Now())
	}
	b := openStore(t)
	if err := write(b, 2); err != nil {
		t.Fatal(err)
	}
	overNoise(t, b, manifest.ErrFenced, func(b objstore.Conditional) error { return write(b, 1) })
}

func TestADamagedResponseStillFencesABackupPart(t *testing.T) {
	write := func(b objstore.Conditional, to uint64) error {
		return manifest.AdvanceBackup(t.Context(), b, manifest.BackupID{Name: "b", Request: "r"}, &manifest.BackupPart{To: to})
	}
	b := openStore(t)
	if err := write(b, 2); err != nil {
		t.Fatal(err)
	}
	overNoise(t, b, objstore.ErrConflict, func(b objstore.Conditional) error { return write(b, 1) })
}

func TestADamagedResponseIsNoDamagedTable(t *testing.T) {
	b := openStore(t)
	root := &manifest.Root{Tables: []manifest.Table{putTable(t, b, 0, 1, many(10, "a")...)}}
	overNoise(t, b, nil, func(b objstore.Conditional) error {
		return manifest.Each(t.Context(), b, root, func(string, []byte) error { return nil })
	})
}
