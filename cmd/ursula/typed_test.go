package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"
)

func TestWhatAShellWouldCompleteIsRefusedWithTheCause(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	if err := os.WriteFile("home.toml", []byte(`data = "~/streams"`), 0o600); err != nil {
		t.Fatal(err)
	}
	const tilde, scheme = "only a shell expands", "http:// or https://"
	for args, want := range map[string]string{
		"config print --config home.toml":            tilde,
		"config print --config=~/ursula.toml":        tilde,
		"config print --cold dir:~/cold":             tilde,
		"token new --subject a --file=~/tokens":      tilde,
		"ctl restore --from dir:cold --data=~/new":   tilde,
		"ctl recover --data old --data=~ann/old":     tilde,
		"ctl backup copy a --from dir:a --to dir:~b": tilde,
		"stream ls --server 127.0.0.1:1":             scheme,
		"stream head a --server localhost:1":         scheme,
		"ctl bucket ls --server 127.0.0.1:1":         scheme,
		"check 127.0.0.1:1":                          scheme,
		"check streams.example.com/api/":             scheme,
	} {
		if code, _, stderr := ursula(t, strings.Fields(args)...); code == exitOK || !strings.Contains(stderr, want) {
			t.Errorf("%s exits with %d, and says %q; want %q", args, code, stderr, want)
		}
	}
	if files, _ := os.ReadDir("."); len(files) != 1 {
		t.Errorf("the commands have left %v", files)
	}
}

func TestACommandFailsIfItsOutputIsLost(t *testing.T) {
	for _, args := range []string{"version", "--version", "--help", "config print"} {
		reader, broken := io.Pipe()
		reader.Close()
		var stderr bytes.Buffer
		if code := run(t.Context(), strings.Fields(args), strings.NewReader(""), broken, &stderr); code != exitFailed {
			t.Errorf("%s exits with %d, and says %q", args, code, &stderr)
		}
	}
}
