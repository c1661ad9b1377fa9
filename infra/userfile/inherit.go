package userfile

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// accessList is the extended attribute in which Linux keeps a file's access control list.
const accessList = "system.posix_acl_access"

// maxAttribute is the size limit of an extended attribute on Linux.
const maxAttribute = 64 << 10

// inherit lets the same users access draft as old, or for a secret only the owner.
func inherit(draft, old *os.File, secret bool) error {
	info, err := old.Stat()
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if secret {
		return errors.Join(draft.Chown(int(owner.Uid), -1), draft.Chmod(info.Mode().Perm()&0o700))
	}
	if err := draft.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
		return fmt.Errorf("keep its owner: %w", err)
	}
	list := make([]byte, maxAttribute)
	// An error means that the old file has no access control list.
	if n, err := unix.Fgetxattr(int(old.Fd()), accessList, list); err == nil {
		if err := unix.Fsetxattr(int(draft.Fd()), accessList, list[:n], 0); err != nil {
			return fmt.Errorf("keep its access control list: %w", err)
		}
	}
	return draft.Chmod(info.Mode().Perm())
}
