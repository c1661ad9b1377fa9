package vfs

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Identify implements FS.
func (OS) Identify(name string) (string, error) {
	var s unix.Stat_t
	if err := unix.Stat(name, &s); err != nil {
		return "", &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btim.Sec, s.Btim.Nsec), nil
}

// Mount implements FS. macOS does not tell one mount of a volume from the next.
func (OS) Mount(string) (string, error) { return "", nil }
