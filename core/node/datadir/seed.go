package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"ursula/core/storage/vfs"
)

// seedingFile exists while a restore fills the directory (Options.Seed).
const seedingFile = "INCOMPLETE"

// Seed is a restore's lock on the directory that it fills. Until Close, only a Claim with
// Options.Seed can use the directory.
type Seed struct {
	files vfs.FS
	dir   string
	lock  io.Closer
}

// LockSeed creates a directory if necessary, and locks it. The error wraps ErrInUse if a node or
// another restore has it.
func LockSeed(files vfs.FS, dir string) (*Seed, error) {
	lock, err := lockDirectory(files, dir)
	if err != nil {
		return nil, err
	}
	if _, err := files.Stat(path.Join(dir, lockFile)); errors.Is(err, fs.ErrNotExist) {
		// A failed restore has removed the file after it was opened here, so the lock excludes
		// nobody.
		return nil, errors.Join(fmt.Errorf("%w: %s", ErrInUse, dir), lock.Close())
	}
	return &Seed{files: files, dir: dir, lock: lock}, nil
}

// Finish lets nodes claim the directory after Close.
func (s *Seed) Finish() error {
	return errors.Join(s.files.Remove(path.Join(s.dir, seedingFile)), s.files.SyncDir(s.dir))
}

// Discard removes what an unfinished seeding has written. The marker is removed last.
func (s *Seed) Discard() error {
	if !unfinishedSeed(s.files, s.dir) {
		return nil
	}
	if err := removeContent(s.files, s.dir, seedingFile, lockFile); err != nil {
		return err
	}
	if err := s.files.SyncDir(s.dir); err != nil {
		return err
	}
	return s.Finish()
}

// Close unlocks the directory, and removes the lock's file if there is no other.
func (s *Seed) Close() {
	if names, _ := s.files.List(s.dir); slices.Equal(names, []string{lockFile}) {
		_ = s.files.Remove(path.Join(s.dir, lockFile)) // FitForSeed accepts one that stays
	}
	_ = s.lock.Close() // nothing was written to it
}

// borrowedLock is the lock of a Directory whose Seed has the real one.
type borrowedLock struct{}

// Close implements io.Closer.
func (borrowedLock) Close() error { return nil }

// beginSeed marks the locked directory as incomplete, which lets Seed.Discard empty it. It
// refuses one that a node has used.
func (d *Directory) beginSeed() error {
	switch id, err := Inspect(d.files, d.dir); {
	case errors.Is(err, fs.ErrNotExist) || unfinishedSeed(d.files, d.dir):
	case err != nil:
		return err
	case !id.unused():
		return fmt.Errorf("%s has been used in the meantime: choose a new directory", d.dir)
	}
	return d.Save(seedingFile, nil)
}

// unfinishedSeed reports whether a directory was seeded without Seed.Finish. No node has ever
// served from it.
func unfinishedSeed(files vfs.FS, dir string) bool {
	_, err := files.Stat(path.Join(dir, seedingFile))
	return err == nil
}

// FitForSeed reports whether a directory with these files may be seeded. It may have what a failed
// seeding leaves, and the identity of a node that has neither served nor found a cluster.
func FitForSeed(files vfs.FS, dir string, names []string) bool {
	return unfinishedSeed(files, dir) || !slices.ContainsFunc(names, func(name string) bool {
		if name == identityFile {
			id, err := Inspect(files, dir)
			return err != nil || !id.unused()
		}
		return name != lockFile && name != seedingFile+".tmp" && !isUnlinked(name)
	})
}

// isUnlinked reports whether a name is one under which NFS or FUSE lists a removed file until it is
// closed. A restore has such files in the directory that it fills.
func isUnlinked(name string) bool {
	return strings.HasPrefix(name, ".nfs") || strings.HasPrefix(name, ".fuse_hidden")
}

// removeContent removes everything in a directory but some names.
func removeContent(files vfs.FS, dir string, keep ...string) error {
	names, err := files.List(dir)
	for _, name := range names {
		inner := path.Join(dir, name)
		if slices.Contains(keep, name) || isUnlinked(name) || files.Remove(inner) == nil {
			continue
		}
		if err := errors.Join(removeContent(files, inner), files.Remove(inner)); err != nil {
			return err
		}
	}
	return err
}

// checkSeeded refuses a directory whose seeding was interrupted.
func checkSeeded(files vfs.FS, dir string) error {
	switch _, err := files.Stat(path.Join(dir, seedingFile)); {
	case err == nil:
		return fmt.Errorf("%w: a restore into %s was interrupted: repeat the command", ErrDamaged, dir)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}
