package restore_test

import (
	"crypto/rand"
	"io/fs"
	"path"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"ursula/core/restore"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// hidingDisk is a disk that renames a scratch file instead of removing it, as NFS and FUSE do with
// a file that is open. The new name begins with prefix, and cannot be removed.
type hidingDisk struct {
	vfs.FS
	prefix string
}

func (d hidingDisk) Remove(name string) error {
	switch {
	case strings.HasPrefix(path.Base(name), d.prefix):
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.EBUSY}
	case strings.HasSuffix(name, index.ScratchSuffix):
		return d.Rename(name, path.Join(path.Dir(name), d.prefix+rand.Text()))
	}
	return d.FS.Remove(name)
}

func TestARestoreIgnoresItsOwnUnlinkedFiles(t *testing.T) {
	for _, prefix := range []string{".nfs", ".fuse_hidden"} {
		for _, repeated := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				d := filled(t)
				from := on(t, d.store)
				if repeated {
					d.node = killedAtItsEnd(t)
				}
				o := restore.Options{Node: from.options(t, d.node)}
				o.Node.FS = hidingDisk{d.node, prefix}
				o.Node.CacheStreams = 2 // the plan then has tables
				if _, err := restore.Restore(t.Context(), from, o); err != nil {
					t.Errorf("%s, repeated: %t: %v", prefix, repeated, err)
					return
				}
				if names, _ := d.node.List("data"); !strings.Contains(strings.Join(names, " "), prefix) {
					t.Errorf("the plan has unlinked no file: %v", names)
				}
				checkAndClose(t, open(t, o.Node))
			})
		}
	}
}

// killedAtItsEnd returns the disk of a restore that was killed just before its end.
func killedAtItsEnd(t *testing.T) (left *faultfs.FS) {
	t.Helper()
	disk := faultfs.New()
	kill := func() { left = disk.KillClone() }
	r := rivalry{from: on(t, filled(t).store)}
	if _, err := r.plan(t, hookedDisk{disk, "INCOMPLETE", kill}).Execute(t.Context()); err != nil {
		t.Fatal(err)
	}
	return left
}
