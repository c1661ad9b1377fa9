package reload_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"ursula/infra/credentials/reload"
)

func TestAPipeIsReadOnlyAtTheStart(t *testing.T) {
	dir, loads := t.TempDir(), 0
	path, other := filepath.Join(dir, "file"), filepath.Join(dir, "other")
	if err := errors.Join(syscall.Mkfifo(path, 0o600), syscall.Mkfifo(other, 0o600)); err != nil {
		t.Fatal(err)
	}
	files, err := reload.Open(reload.Options[int]{
		Paths: []string{path},
		Load: func() (int, error) {
			loads++
			return loads, nil
		},
		Name: func(int) []any { return nil },
		Log:  slog.New(slog.DiscardHandler),
	})
	if err = errors.Join(err, os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	if files.Poll(); loads != 1 || files.Unusable() {
		t.Errorf("after a write to the pipe: %d loads, unusable: %t", loads, files.Unusable())
	}
	if err := os.Rename(other, path); err != nil {
		t.Fatal(err)
	}
	if files.Poll(); loads != 1 || !files.Unusable() {
		t.Errorf("with a new pipe: %d loads, unusable: %t", loads, files.Unusable())
	}
}
