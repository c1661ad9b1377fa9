package vfs

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// rootWriter writes as root in another user's directory. That user can replace any name in it at
// any time, so checks are made on open descriptors, to avoid TOCTOU races.
type rootWriter struct{}

func (rootWriter) openFile(name string, flag int, perm fs.FileMode) (file *os.File, err error) {
	err = at(name, func(e entry) error {
		fd, err := e.open(flag|unix.O_CLOEXEC, uint32(perm.Perm()))
		if err == nil {
			file = os.NewFile(uintptr(fd), name)
		}
		return err
	})
	return file, pathError("open", name, err)
}

func (g rootWriter) mkdirAll(dir string, perm fs.FileMode) error {
	if isDir(dir) {
		return nil
	}
	if parent, _ := filepath.Split(strings.TrimRight(dir, "/")); parent != "" {
		if err := g.mkdirAll(parent, perm); err != nil {
			return err
		}
	}
	err := at(dir, func(e entry) error {
		return e.asOwner(func() error { return unix.Mkdirat(e.dir, e.base, uint32(perm.Perm())) })
	})
	if err == unix.EEXIST && isDir(dir) {
		return nil
	}
	return pathError("mkdir", dir, err)
}

func (rootWriter) remove(name string) error {
	return pathError("remove", name, at(name, func(e entry) error {
		if err := unix.Unlinkat(e.dir, e.base, 0); err != unix.EISDIR {
			return err
		}
		return unix.Unlinkat(e.dir, e.base, unix.AT_REMOVEDIR)
	}))
}

func (rootWriter) rename(from, to string) error {
	err := at(from, func(a entry) error {
		return at(to, func(b entry) error { return unix.Renameat(a.dir, a.base, b.dir, b.base) })
	})
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func pathError(op, name string, err error) error {
	if err != nil {
		return &fs.PathError{Op: op, Path: name, Err: err}
	}
	return nil
}

// entry is a name in an open directory.
type entry struct {
	dir  int
	stat unix.Stat_t // file status of dir
	base string
}

// at opens a path's directory element by element, and calls do. It returns ErrForeignLink instead
// if the path follows a user's symbolic link and then reaches no directory owned by that user.
func at(name string, do func(entry) error) error {
	parent, base := filepath.Split(strings.TrimRight(name, "/"))
	elements := append([]string{"."}, strings.Split(parent, "/")...)
	if filepath.IsAbs(name) {
		elements[0] = "/"
	}
	e := entry{dir: unix.AT_FDCWD, base: base}
	defer e.close()
	var linkOwners []uint32
	for _, element := range elements {
		element = cmp.Or(element, ".")
		fd, stat, err := openAt(e.dir, element, unix.O_PATH|unix.O_NOFOLLOW, 0)
		if err == nil && isLink(stat) {
			linkOwners = append(linkOwners, stat.Uid)
			unix.Close(fd)
			fd, stat, err = openAt(e.dir, element, unix.O_PATH, 0)
		}
		if err != nil {
			return err
		}
		e.close()
		e.dir, e.stat = fd, stat
		linkOwners = slices.DeleteFunc(linkOwners, func(user uint32) bool { return user == 0 || user == stat.Uid })
	}
	if len(linkOwners) > 0 {
		return ErrForeignLink
	}
	return do(e)
}

func (e *entry) close() {
	if e.dir != unix.AT_FDCWD {
		unix.Close(e.dir)
	}
}

func isLink(stat unix.Stat_t) bool { return stat.Mode&unix.S_IFMT == unix.S_IFLNK }

func openAt(dir int, name string, flag int, perm uint32) (fd int, stat unix.Stat_t, err error) {
	if fd, err = unix.Openat(dir, name, flag|unix.O_CLOEXEC, perm); err != nil {
		return -1, stat, err
	}
	if err = unix.Fstat(fd, &stat); err != nil {
		unix.Close(fd)
	}
	return fd, stat, err
}

// open opens an existing file as root, because it may be root's, and creates a missing one as the
// owner.
func (e *entry) open(flag int, perm uint32) (int, error) {
	fd, err := unix.Openat(e.dir, e.base, flag&^unix.O_CREAT|unix.O_NOFOLLOW, 0)
	switch {
	case err == unix.ELOOP:
		return e.openLink(flag, perm)
	case err == unix.ENOENT && flag&unix.O_CREAT != 0:
		err = e.asOwner(func() (err error) {
			fd, err = unix.Openat(e.dir, e.base, flag|unix.O_NOFOLLOW, perm)
			return err
		})
	}
	return fd, err
}

// openLink follows a symbolic link. Unless root owns the link, it checks that the target has the
// same owner before modifying it.
func (e *entry) openLink(flag int, perm uint32) (int, error) {
	var link unix.Stat_t
	if err := unix.Fstatat(e.dir, e.base, &link, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return -1, err
	}
	if isLink(link) && link.Uid == 0 {
		return unix.Openat(e.dir, e.base, flag, perm)
	}
	fd, target, err := openAt(e.dir, e.base, flag&^(unix.O_CREAT|unix.O_TRUNC), 0)
	if err != nil {
		return -1, err
	}
	if !isLink(link) || target.Uid != link.Uid {
		err = ErrForeignLink
	} else if flag&unix.O_TRUNC != 0 {
		err = unix.Ftruncate(fd, 0)
	}
	if err != nil {
		unix.Close(fd)
	}
	return fd, err
}

// asOwner runs create as the owner of the directory, or as root if the owner may not write there.
// Unlike a chown afterwards, this cannot hit another file, and a crash cannot come in between.
func (e *entry) asOwner(create func() error) error {
	if e.stat.Uid == 0 || e.stat.Mode&unix.S_ISVTX != 0 || !opensAnyFile() {
		return create()
	}
	runtime.LockOSThread() // the ids are those of one thread
	defer runtime.UnlockOSThread()
	setFileIDs(int(e.stat.Uid), int(e.stat.Gid))
	err := create()
	setFileIDs(os.Geteuid(), os.Getegid())
	if err == unix.EACCES {
		return create()
	}
	return err
}

// opensAnyFile reports whether root could open a file again that it has created for another user. A
// container may forbid that.
func opensAnyFile() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err != nil || sets[0].Effective&(1<<unix.CAP_DAC_OVERRIDE) != 0
}

// setFileIDs does nothing without CAP_SETUID and CAP_SETGID. Returning to the effective ids needs
// neither.
func setFileIDs(user, group int) {
	_ = unix.Setfsgid(group)
	_ = unix.Setfsuid(user)
}
