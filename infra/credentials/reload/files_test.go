package reload_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/infra/credentials/reload"
)

func TestNewContentReplacesTheOldIfItCanBeUsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	write := func(text string) {
		t.Helper()
		// By renaming, as deployments do. The new file has another inode, whatever its time.
		if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	var log bytes.Buffer
	told := ""
	options := reload.Options[string]{
		Kind: "letters", Paths: []string{path}, Log: slog.New(slog.NewTextHandler(&log, nil)),
		Load: func() (string, error) {
			text, err := os.ReadFile(path)
			if err == nil && len(text) == 0 {
				err = errors.New("it is empty")
			}
			return string(text), err
		},
		Name:    func(text string) []any { return []any{"letter", text} },
		Changed: func(text string) { told = text },
	}
	if _, err := reload.Open(options); err == nil {
		t.Fatal("a file that does not exist was opened")
	}
	write("one")
	f, err := reload.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		change                func()
		content, told, logged string
	}{
		{func() {}, "one", "", ""},
		{func() { write("two") }, "two", "two", "letter=two"},
		{func() { write("") }, "two", "", "it is empty"},
		{func() {}, "two", "", ""},
		{func() { os.Remove(path) }, "two", "", "no such file"},
		{func() {}, "two", "", ""},
		{func() { write("three") }, "three", "three", "letter=three"},
	} {
		c.change()
		log.Reset()
		told = ""
		if content, err := f.Current(); content != c.content || told != c.told || err != nil {
			t.Errorf("content %q, told %q (%v), want %+v", content, told, err, c)
		}
		if !strings.Contains(log.String(), c.logged) || c.logged == "" && log.Len() > 0 {
			t.Errorf("logged %q, want %q", log.String(), c.logged)
		}
	}
}
