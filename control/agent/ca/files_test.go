package ca

import (
	"crypto/tls"
	"encoding/json"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"ursula/core/storage/vfs"
)

// keyless is a disk on which the key cannot be replaced.
type keyless struct{ vfs.FS }

func (k keyless) Rename(from, to string) error {
	if filepath.Base(to) == KeyFile {
		return syscall.EIO
	}
	return k.FS.Rename(from, to)
}

// A new certificate beside the old key would not be due for two weeks, and the node could not start
// until then.
func TestARenewalThatCannotWriteItsKeyIsRepeated(t *testing.T) {
	secret, now := new(memory), time.Now()
	f := Files{FS: vfs.OS{}, Dir: t.TempDir(), Node: "a"}
	refresh := func() {
		t.Helper()
		if err := f.Refresh(t.Context(), secret, now); err != nil {
			t.Fatal(err)
		}
		pair, err := tls.LoadX509KeyPair(filepath.Join(f.Dir, NodeFile), filepath.Join(f.Dir, KeyFile))
		if err != nil {
			t.Fatal(err)
		}
		if left := pair.Leaf.NotAfter.Sub(now); left < certificateLifetime-day {
			t.Fatalf("the certificate ends in %v", left)
		}
	}
	refresh()
	now = now.Add(20 * day)
	failing := Files{FS: keyless{f.FS}, Dir: f.Dir, Node: f.Node}
	if err := failing.Refresh(t.Context(), secret, now); err == nil {
		t.Fatal("the failure was not reported")
	}
	refresh()
}

// Whatever the secret becomes, the node keeps files with which it can start. Only a CA that can
// sign replaces them.
func TestOnlyAUsableSecretReplacesTheFiles(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := time.Now()
	other, err := newAuthority(now)
	must(err)
	for name, row := range map[string]struct {
		value  any
		usable bool
	}{
		"no list": {"ca.json", false}, "empty": {Authorities{}, false},
		"no key": {Authorities{{Certificate: other.Certificate}}, false}, "another CA": {Authorities{other}, true},
	} {
		f, edited := Files{FS: vfs.OS{}, Dir: t.TempDir(), Node: "a"}, new(memory)
		must(f.Refresh(t.Context(), new(memory), now))
		value, err := json.Marshal(row.value)
		must(err)
		must(edited.Write(t.Context(), "", value))
		if err := f.Refresh(t.Context(), edited, now); (err == nil) != row.usable {
			t.Errorf("%s: %v", name, err)
		}
		n := new(node)
		n.trusted, err = f.read(TrustedFile)
		must(err)
		n.certificate, err = f.read(NodeFile)
		must(err)
		if err := n.accepts(n, now); err != nil || (string(n.trusted) == other.Certificate) != row.usable {
			t.Errorf("%s: the node trusts the wrong CA (%v)", name, err)
		}
	}
}
