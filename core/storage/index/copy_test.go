package index_test

import (
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
)

func TestACopyOutlastsItsScratchTableAndALossOfPower(t *testing.T) {
	const rows = 30_000
	disk := newDisk(t)
	scratch := open(t, index.Options{FS: disk, Dir: "data", Scratch: true})
	copied, err := open(t, index.Options{FS: disk}).Copy(mustWrite(t, scratch, rows))
	if err != nil {
		t.Fatal(err)
	}
	scratch.Close()
	table := open(t, index.Options{FS: disk.CrashClone(rand.New(rand.NewPCG(1, 1)))}).Open(copied.ID(), copied.Size())
	for i := 0; i < rows; i += 7 {
		if got, found, err := table.Get(key(i)); err != nil || !found || !bytes.Equal(got, value(i)) {
			t.Fatalf("row %d: %q, %v, %v", i, got, found, err)
		}
	}
}

func TestACopyThatFailsLeavesNoFile(t *testing.T) {
	for fault, cause := range map[string]func(from, to *faultfs.FS, file string) error{
		"flipped bit": func(from, _ *faultfs.FS, file string) error { return from.FlipBit(file, 100, 3) },
		"failed sync": func(_, to *faultfs.FS, _ string) error {
			to.Inject(faultfs.Rule{Op: faultfs.OpSync, Err: syscall.EIO})
			return nil
		},
	} {
		from, to := newDisk(t), newDisk(t)
		original := mustWrite(t, open(t, index.Options{FS: from}), 1000)
		names, _ := from.List(dir)
		if err := cause(from, to, dir+"/"+names[0]); err != nil {
			t.Fatal(err)
		}
		_, err := open(t, index.Options{FS: to}).Copy(original)
		if left, _ := to.List(dir); err == nil || len(left) > 0 {
			t.Errorf("%s: %q is left: %v", fault, left, err)
		}
	}
}
