package restore

import (
	"testing"

	"ursula/core/cold/manifest"
)

func TestABackupIsAsOldAsItsOldestPart(t *testing.T) {
	id := manifest.BackupID{Name: "b", Request: "20260101T000000Z"}
	savedOn := func(day int) *manifest.BackupPart {
		return &manifest.BackupPart{Root: manifest.Root{Cut: id.Time().AddDate(0, 0, day).UnixMilli()}}
	}
	parts := []*manifest.BackupPart{savedOn(10), savedOn(1), savedOn(9)}
	if got, want := oldestPart(id, parts), id.Time().AddDate(0, 0, 1); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := oldestPart(id, append(parts, new(manifest.BackupPart))); !got.Equal(id.Time()) {
		t.Errorf("with a part that has no time: got %v, want %v", got, id.Time())
	}
}
