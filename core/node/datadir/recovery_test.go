package datadir_test

import (
	"errors"
	"testing"

	"ursula/core/node/datadir"
	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
)

// A restore looks at its directory, and claims it only after it has read the store and asked the
// operator. A node that was waiting for its peers may have served by then.
func TestADirectoryThatWasUsedMeanwhileIsNotSeeded(t *testing.T) {
	o := datadir.Options{FS: vfs.OS{}, Dir: t.TempDir(), NodeID: "1", Engine: setup.RaftWAL}
	d, err := datadir.Claim(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.Form("c", 3, nil), d.Close()); err != nil {
		t.Fatal(err)
	}
	if o.Seed, err = datadir.LockSeed(o.FS, o.Dir); err != nil {
		t.Fatal(err)
	}
	defer o.Seed.Close()
	if d, err = datadir.Claim(o); err == nil {
		t.Error("the directory is claimed for a seed")
		d.Close()
	}
	if err := o.Seed.Discard(); err != nil { // as after any failed restore
		t.Fatal(err)
	}
	if id, err := datadir.Inspect(o.FS, o.Dir); err != nil || id.Cluster != "c" {
		t.Errorf("the directory is left with %+v, %v", id, err)
	}
}
