package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestAnEndlessFileIsRefused(t *testing.T) {
	if _, err := Read("/dev/zero"); !errors.Is(err, ErrTooLarge) {
		t.Error(err)
	}
}

func TestAPipeIsRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	go os.WriteFile(path, []byte("a\r\n"), 0)
	if text, err := Read(path); string(text) != "a\n" {
		t.Errorf("%q, %v", text, err)
	}
}

func TestASilentPipeIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := func() ([]byte, error) {
			<-t.Context().Done()
			return nil, nil
		}
		if _, err := readInTime("pipe", silent); !errors.Is(err, errEndless) {
			t.Error(err)
		}
	})
}
