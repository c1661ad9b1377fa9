package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Identify implements FS. File systems reuse inode numbers, so it needs the birth time.
func (OS) Identify(name string) (string, error) {
	s, err := statx(name, unix.STATX_INO|unix.STATX_BTIME)
	if err != nil || s.Mask&unix.STATX_BTIME == 0 {
		return "", err
	}
	return fmt.Sprintf("%d %d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec), nil
}

// Mount implements FS.
//
// Each start of a container binds its volumes anew, and gives them other mount IDs. So Mount
// prefers the directory that ext4 and XFS create in sysfs for a device, whose inode is new only if
// the device was really unmounted. Others, such as ZFS, Btrfs and NFS, can go back to a snapshot
// while they are mounted, so their mount proves nothing.
func (OS) Mount(dir string) (string, error) {
	s, err := statx(dir, unix.STATX_MNT_ID_UNIQUE)
	if err != nil {
		return "", err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", nil
	}
	boot = bytes.TrimSpace(boot)
	if device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", s.Dev_major, s.Dev_minor)); err == nil {
		for _, kind := range []string{"ext4", "xfs"} {
			var entry unix.Stat_t
			if unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &entry) == nil {
				return fmt.Sprintf("%s %s %d", boot, kind, entry.Ino), nil
			}
		}
	}
	var system unix.Statfs_t
	known := unix.Statfs(dir, &system) == nil && (system.Type == unix.TMPFS_MAGIC || system.Type == unix.OVERLAYFS_SUPER_MAGIC)
	if !known || s.Mask&unix.STATX_MNT_ID_UNIQUE == 0 { // the ID needs Linux 6.8
		return "", nil
	}
	return fmt.Sprintf("%s mount %d", boot, s.Mnt_id), nil
}

// statx returns an empty mask in a sandbox that lacks or forbids the call.
func statx(name string, mask int) (s unix.Statx_t, _ error) {
	if err := unix.Statx(unix.AT_FDCWD, name, 0, mask, &s); err != nil && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return s, &fs.PathError{Op: "statx", Path: name, Err: err}
	}
	return s, nil
}
