package storecmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/core/cold/coldobject"
)

func TestVerifyReadsTheDefaultStore(t *testing.T) {
	data := t.TempDir()
	t.Setenv("URSULA_DATA", data)
	write := func(name string, content []byte) {
		t.Helper()
		name = filepath.Join(data, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	verify := func(wantOut, wantErr string, args ...string) {
		t.Helper()
		cmd, notes := newVerify(), new(strings.Builder)
		cmd.SetErr(notes)
		out, err := run(t, cmd, append([]string{}, args...)...)
		if !strings.Contains(out, wantOut) || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%v: got %q and %v, want %q and %q", args, out, err, wantOut, wantErr)
		}
		if out != "" && !strings.Contains(notes.String(), "only checksums were checked") {
			t.Errorf("%v: it does not say what it has left out: %s", args, notes)
		}
	}
	verify("", "--from is required")
	verify("", "no store has written there", "--from", "dir:"+data)
	write("node.json", nil)
	verify("read 0 intact objects", "")

	id := coldobject.ID{Object: 1}
	object, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/a", ID: 1, To: 5, Parts: [][]byte{[]byte("hello")}}})
	if err != nil {
		t.Fatal(err)
	}
	content := bytes.Join(object.Parts, nil)
	for _, args := range [][]string{nil, {"--from", "dir:" + data}, {"--from", "dir:" + filepath.Join(data, "cold")}} {
		write("cold/"+id.Key(), content)
		verify("read 1 intact objects", "", args...)
		write("cold/"+id.Key(), bytes.Replace(content, []byte("hello"), []byte("jello"), 1))
		verify("damaged: corrupt cold object "+id.Key(), "damaged", args...)
	}
	write("cold/g00000/root.json", nil)
	verify("", "identity.json is missing")
}

func TestTheDefaultDataDirectoryIsVerified(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("URSULA_DATA", "")
	if err := errors.Join(os.MkdirAll("data/cold", 0o700), os.WriteFile("data/node.json", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{}, {"--from", "dir:data"}} {
		if out, err := run(t, newVerify(), args...); err != nil || !strings.Contains(out, "read 0 intact objects") {
			t.Errorf("%v: got %q and %v, want a report of 0 objects", args, out, err)
		}
	}
}

func TestASavedPartOfADataDirectoryStandsForItsStore(t *testing.T) {
	for beside, want := range map[string]string{
		"": "cold", "lost+found": "cold", "g00001": "", "identity.json": "", "backups": "", "private": "",
	} {
		dir := t.TempDir()
		for _, name := range []string{"cold", beside} {
			if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		source, _, err := verifiedStore(newVerify(), "dir:"+dir)
		if want := "dir:" + filepath.Join(dir, want); err != nil || source.URL != want {
			t.Errorf("beside %q: got %s and %v, want %s", beside, source, err, want)
		}
	}
}
