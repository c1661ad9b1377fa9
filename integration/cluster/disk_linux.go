package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// mountDisk mounts a tmpfs of the given size at dir. It skips the test if mounting is not
// permitted.
func mountDisk(t testing.TB, dir string, size int64) {
	t.Helper()
	err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size))
	if errors.Is(err, syscall.EPERM) {
		t.Skip("a node with a small disk of its own needs a mount, which only root may do")
	}
	if err != nil {
		t.Fatalf("mount a small disk at %s: %v", dir, err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
}

// MayMount reports whether this process can mount disks for nodes.
func MayMount(t testing.TB) bool {
	t.Helper()
	dir := t.TempDir()
	if syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m") != nil {
		return false
	}
	if err := syscall.Unmount(dir, 0); err != nil {
		t.Fatalf("unmount %s: %v", dir, err)
	}
	return true
}

// maxAllocation keeps each allocation short, so that the node writes little during it.
const maxAllocation = 8 << 20

// FillDisk fills the node's disk until at most left bytes are free.
func (n *Node) FillDisk(left int64) error {
	ballast, err := os.Create(n.ballastPath())
	if err != nil {
		return fmt.Errorf("ballast: %w", err)
	}
	defer ballast.Close()
	n.ballast, n.full = true, true
	for at, piece := int64(0), int64(maxAllocation); ; {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(n.disk, &disk); err != nil {
			return fmt.Errorf("statfs %s: %w", n.disk, err)
		}
		size := min(int64(disk.Bavail)*disk.Bsize-left, piece)
		if size <= 0 {
			return nil
		}
		switch err := syscall.Fallocate(int(ballast.Fd()), 0, at, size); {
		case err == nil:
			at += size
		case errors.Is(err, syscall.ENOSPC): // the node has used some of the space meanwhile
			piece = size / 2
		default:
			return err
		}
	}
}

// FreeDisk undoes FillDisk.
func (n *Node) FreeDisk() {
	if n.ballast {
		_ = os.Remove(n.ballastPath()) // the unmounting removes what is left
		n.ballast = false
	}
}

func (n *Node) ballastPath() string { return filepath.Join(n.disk, "ballast") }
