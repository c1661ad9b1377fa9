package streamcmd

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/core/client/clienttest"
)

func TestCreateWarnsOfInputThatALoopMayShare(t *testing.T) {
	root, name := clienttest.New(t), filepath.Join(t.TempDir(), "ids")
	if err := os.WriteFile(name, []byte("1\n2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	file := func(position int64) *os.File {
		f, err := os.Open(name)
		if err == nil {
			_, err = f.Seek(position, io.SeekStart)
		}
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	pipe := func(text string) *os.File {
		r, w, err := os.Pipe()
		if err == nil {
			_, err = w.WriteString(text)
		}
		if err = errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return r
	}
	for stream, c := range map[string]struct {
		in     *os.File
		stored string
		warns  bool
	}{
		"whole-file": {file(0), "1\n2\n", false},
		"read-file":  {file(2), "2\n", true},
		"pipe":       {pipe("2\n"), "2\n", true},
		"empty-pipe": {pipe(""), "", false},
	} {
		stderr, err := runCommand(t.Context(), c.in, io.Discard, "create", root+"/"+stream)
		c.in.Close()
		if got := do(t, "", "read", root+"/"+stream); err != nil || got != c.stored || strings.Contains(stderr, "</dev/null") != c.warns {
			t.Errorf("%s: %v, stored %q, printed %q", stream, err, got, stderr)
		}
	}
}

func TestARootAsTheServerGetsOneWarning(t *testing.T) {
	server := clienttest.New(t) + "/v1/stream"
	do(t, "a", "create", "a", "--server", server)
	stderr, err := runCommand(t.Context(), nil, io.Discard, "copy", "a", "b", "--server", server)
	if strings.Count(stderr, "remove /v1/stream from") != 1 {
		t.Errorf("%v, printed %q", err, stderr)
	}
}

func TestOnlyAnUnfinishedLineSuggestsOmittingLines(t *testing.T) {
	url := clienttest.New(t) + "/events"
	do(t, "", "create", url, "--content-type", "application/json")
	for in, want := range map[string]bool{"{\n  \"a\": 1\n}\n": true, "[\n1]": true, "{a}\n": false} {
		_, err := runCommand(t.Context(), strings.NewReader(in), io.Discard, "append", url, "--lines")
		if err == nil || strings.Contains(err.Error(), "omit --lines") != want {
			t.Errorf("%q: %v", in, err)
		}
	}
}

func TestAnInterruptedAppendSaysThatInputIsDropped(t *testing.T) {
	url := clienttest.New(t) + "/log"
	do(t, "", "create", url, "--content-type", "text/plain")
	for _, lines := range []string{"--lines", "--lines=false"} {
		ctx, interrupt := context.WithCancel(t.Context())
		in, w := io.Pipe()
		go func() {
			_, _ = io.WriteString(w, "half a line")
			interrupt()
		}()
		_, err := runCommand(ctx, in, io.Discard, "append", url, lines)
		w.Close()
		if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "input is dropped") {
			t.Errorf("%s: %v", lines, err)
		}
	}
}
