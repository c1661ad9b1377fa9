package faultfs_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"testing"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// Without faults, random operations have the same results as on the real file system.
func TestBehavesLikeTheOperatingSystem(t *testing.T) {
	testtier.Slow(t)
	leases, allocates := probe(t)
	for seed := range uint64(20) {
		dir := t.TempDir()
		model := faultfs.New()
		must(t, model.MkdirAll(dir))
		a := &user{fs: vfs.OS{}, dir: dir, rng: rng(seed), leases: leases, allocates: allocates}
		b := &user{fs: model, dir: dir, rng: rng(seed), leases: leases, allocates: allocates}
		for step := range 500 {
			if want, got := a.step(), b.step(); got != want {
				t.Fatalf("seed %d, step %d:\nfaultfs: %s\nsystem:  %s", seed, step, got, want)
			}
		}
		for _, c := range a.opened {
			_ = c.Close() // some are closed already
		}
	}
}

// probe finds out what the file system of temporary files supports.
func probe(t *testing.T) (leases, allocates bool) {
	f, err := vfs.OS{}.Create(path.Join(t.TempDir(), "probe"))
	must(t, err)
	defer f.Close()
	return f.Exclusive(), f.Allocate(1) == nil
}

// user makes random calls below a directory.
type user struct {
	fs                vfs.FS
	dir               string
	rng               *rand.Rand
	leases, allocates bool

	files  []vfs.File
	opened []io.Closer // files and locks
}

// step makes one call and describes it with its result.
func (u *user) step() string {
	if len(u.files) > 0 && u.rng.IntN(2) == 0 {
		return u.onFile(u.files[max(0, len(u.files)-1-u.rng.IntN(4))])
	}
	name := path.Join(u.dir, u.base())
	if u.rng.IntN(3) == 0 {
		name = path.Join(name, u.base())
	}
	switch u.rng.IntN(12) {
	case 0, 1:
		return u.open("create", u.fs.Create, name)
	case 2:
		return u.open("open", u.fs.Open, name)
	case 3:
		return u.open("open for writing", u.fs.OpenReadWrite, name)
	case 4, 5:
		return describe(u.fs.Remove(name), "remove", name)
	case 6:
		to := path.Join(path.Dir(name), u.base())
		return describe(u.fs.Rename(name, to), "rename", name, to)
	case 7:
		return describe(u.fs.MkdirAll(name), "mkdir", name)
	case 8:
		names, err := u.fs.List(name)
		return describe(err, "list", name, names)
	case 9:
		size, err := u.fs.Stat(name)
		if u.lists(name) {
			size = 0 // a directory's size depends on the file system
		}
		return describe(err, "stat", name, size)
	case 10:
		lock, err := u.fs.Lock(name)
		if err == nil {
			u.opened = append(u.opened, lock)
		}
		return describe(err, "lock", name)
	}
	if len(u.opened) == 0 {
		return ""
	}
	return fmt.Sprint("close fails: ", u.opened[max(0, len(u.opened)-1-u.rng.IntN(6))].Close() != nil)
}

func (u *user) base() string { return []string{"a", "b", "c", vfs.LostAndFound}[u.rng.IntN(4)] }

func (u *user) lists(name string) bool {
	_, err := u.fs.List(name)
	return err == nil
}

func (u *user) open(how string, open func(string) (vfs.File, error), name string) string {
	f, err := open(name)
	if err == nil {
		u.opened = append(u.opened, f)
		if !u.lists(name) {
			u.files = append(u.files, f)
		}
	}
	return describe(err, how, name)
}

func (u *user) onFile(f vfs.File) string {
	at, p := u.rng.Int64N(3*faultfs.PageSize), make([]byte, 1+u.rng.IntN(2*faultfs.PageSize))
	switch u.rng.IntN(8) {
	case 0, 1:
		for i := range p {
			p[i] = byte(at) + byte(i)
		}
		n, err := f.WriteAt(p, at)
		return describe(err, "write", at, n)
	case 2, 3:
		n, err := f.ReadAt(p, at)
		return describe(err, "read", at, n, sha256.Sum256(p[:n]))
	case 4:
		return describe(f.Truncate(at), "truncate", at)
	case 5:
		return fmt.Sprint("allocate fails: ", u.allocates && f.Allocate(1+at) != nil)
	case 6:
		if u.rng.IntN(10) == 0 { // real ones are slow
			return fmt.Sprint("sync fails: ", f.Sync() != nil)
		}
	}
	size, err := f.Size()
	return describe(err, "size, unlinked, exclusive", size, f.Unlinked(), u.leases && f.Exclusive())
}

// describe leaves out the parts of an error that callers cannot test for.
func describe(err error, call ...any) string {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		err = number
	}
	for _, known := range []error{fs.ErrClosed, vfs.ErrLocked} {
		if errors.Is(err, known) {
			err = known
		}
	}
	return strings.TrimSpace(fmt.Sprintln(append(call, err)...))
}
