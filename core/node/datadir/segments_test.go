package datadir

import (
	"errors"
	"path"
	"testing"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// The journal's lock file remains when its segments are removed.
func TestSnapshotsWithoutSegmentsAreDamage(t *testing.T) {
	files := faultfs.New()
	for _, step := range []struct {
		file string
		want error
	}{{"journal/LOCK", nil}, {"groups/00001/1.snap", ErrDamaged}, {"journal/1.seg", nil}} {
		name := path.Join("data", step.file)
		if err := errors.Join(files.MkdirAll(path.Dir(name)), vfs.ReplaceFile(files, name, nil)); err != nil {
			t.Fatal(err)
		}
		if err := checkJournal(files, "data", true); !errors.Is(err, step.want) {
			t.Errorf("with %s: %v", step.file, err)
		}
	}
}
