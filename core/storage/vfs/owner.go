package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrForeignLink means that root refused to write through a user's symbolic link to a target with
// another owner.
var ErrForeignLink = errors.New("a user's symbolic link leads to a place that is not that user's: name its target instead, or give the link to root with chown -h")

// OpenFile is os.OpenFile without O_EXCL, and with two rules for root on Linux, which all changes
// through OS follow too:
//
//   - A new file or directory belongs to the owner of the directory that it is in, unless that is
//     sticky like /tmp. So a command that is run with sudo leaves nothing that the service cannot
//     open. Nothing that exists changes its owner.
//   - A symbolic link of another user is followed for writing only to what belongs to that user.
//     Otherwise the error wraps ErrForeignLink.
//
// The process keeps its privileges, for keys, ports and source directories that only root can use.
func OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	if flag == os.O_RDONLY {
		return os.OpenFile(name, flag, perm)
	}
	return writerFor(name).openFile(name, flag, perm)
}

// MkdirAll is os.MkdirAll with the rules of OpenFile.
func MkdirAll(dir string, perm fs.FileMode) error { return writerFor(dir).mkdirAll(dir, perm) }

// writer changes directories as the functions of package os do.
type writer interface {
	openFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	mkdirAll(dir string, perm fs.FileMode) error
	remove(name string) error
	rename(from, to string) error
}

// writerFor returns a rootWriter if this process is root and another user owns a part of one of the
// paths.
func writerFor(names ...string) writer {
	if os.Geteuid() != 0 {
		return osWriter{}
	}
	for _, name := range names {
		for last := ""; name != last; last, name = name, filepath.Dir(name) {
			info, err := os.Lstat(name)
			if err == nil && ownedByRoot(info) && info.Mode()&fs.ModeSymlink != 0 {
				info, err = os.Stat(name)
			}
			if err == nil && !ownedByRoot(info) {
				return rootWriter{}
			}
		}
	}
	return osWriter{}
}

func ownedByRoot(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Uid == 0 }

// osWriter delegates to package os.
type osWriter struct{}

func (osWriter) openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}
func (osWriter) mkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (osWriter) remove(name string) error                    { return os.Remove(name) }
func (osWriter) rename(from, to string) error                { return os.Rename(from, to) }
