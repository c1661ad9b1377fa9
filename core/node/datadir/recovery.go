package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"ursula/core/node/migrate"
	"ursula/core/storage/vfs"
)

// seedingFile exists while a restore fills the directory (Options.Seeding).
const seedingFile = "INCOMPLETE"

// beginSeed marks the locked directory as incomplete, which lets DiscardSeed empty it. A node or
// another restore may have used it since the caller asked FitForSeed.
func (d *Directory) beginSeed() error {
	switch id, err := Inspect(d.files, d.dir); {
	case errors.Is(err, fs.ErrNotExist) || UnfinishedSeed(d.files, d.dir):
	case err != nil:
		return err
	case !id.unused():
		return fmt.Errorf("%s has been used in the meantime: choose a new directory", d.dir)
	}
	return d.Save(seedingFile, nil)
}

// FinishSeed lets nodes claim a directory that was claimed with Options.Seeding.
func FinishSeed(files vfs.FS, dir string) error {
	return errors.Join(files.Remove(path.Join(dir, seedingFile)), files.SyncDir(dir))
}

// UnfinishedSeed reports whether a directory was seeded without FinishSeed. No node has ever served
// from it.
func UnfinishedSeed(files vfs.FS, dir string) bool {
	_, err := files.Stat(path.Join(dir, seedingFile))
	return err == nil
}

// FitForSeed reports whether a directory with these files may be seeded. It may have what a failed
// seeding leaves, and the identity of a node that has neither served nor found a cluster.
func FitForSeed(files vfs.FS, dir string, names []string) bool {
	return UnfinishedSeed(files, dir) || !slices.ContainsFunc(names, func(name string) bool {
		if name == identityFile {
			id, err := Inspect(files, dir)
			return err != nil || !id.unused()
		}
		return name != lockFile && name != seedingFile+".tmp"
	})
}

// DiscardSeed empties a directory whose seeding is unfinished. The marker is removed last.
func DiscardSeed(files vfs.FS, dir string) error {
	if !UnfinishedSeed(files, dir) {
		return nil
	}
	lock, err := files.Lock(path.Join(dir, lockFile))
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrInUse, dir, err)
	}
	defer lock.Close()
	if err := removeContent(files, dir, seedingFile); err != nil {
		return err
	}
	if err := files.SyncDir(dir); err != nil {
		return err
	}
	return FinishSeed(files, dir)
}

// removeContent removes everything in a directory but one name.
func removeContent(files vfs.FS, dir, keep string) error {
	names, err := files.List(dir)
	for _, name := range names {
		inner := path.Join(dir, name)
		if name == keep || files.Remove(inner) == nil {
			continue
		}
		if err := errors.Join(removeContent(files, inner, ""), files.Remove(inner)); err != nil {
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

// Survivor is the data directory of a stopped node, locked for recovery. Nothing in it is changed,
// and no node can start on it until Close.
type Survivor struct {
	FS       vfs.FS
	Dir      string
	Identity NodeIdentity

	lock io.Closer // nil if the directory cannot be locked, so that no node can use it either
}

// OpenSurvivor locks a data directory. The error wraps ErrInUse while a node runs on it.
func OpenSurvivor(files vfs.FS, dir string) (*Survivor, error) {
	if err := checkMigrated(files, dir); err != nil {
		return nil, err
	}
	id, err := Inspect(files, dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is not a data directory: it has no %s", dir, identityFile)
	case err != nil:
		return nil, err
	case !id.Engine.Durable():
		return nil, fmt.Errorf("%s has no streams: the engine %s keeps them in memory", dir, id.Engine)
	case !id.Begun:
		return nil, fmt.Errorf("%s has no streams: its node has never served", dir)
	}
	if err := checkSeeded(files, dir); err != nil {
		return nil, err
	}
	s := &Survivor{Dir: dir, Identity: id, FS: files}
	if _, err := files.Stat(path.Join(dir, lockFile)); errors.Is(err, fs.ErrNotExist) {
		return s, nil // Lock would create the file
	}
	s.lock, err = files.Lock(path.Join(dir, lockFile))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, fmt.Errorf("%w: %s: stop its node first", ErrInUse, dir)
	case err != nil && !errors.Is(err, syscall.EROFS):
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return s, nil
}

// Close unlocks the directory.
func (s *Survivor) Close() error {
	if s.lock == nil {
		return nil
	}
	return s.lock.Close()
}

// checkMigrated refuses a directory that must be migrated first, for a reader that may not change
// it.
func checkMigrated(files vfs.FS, dir string) error {
	pending, err := migrate.Pending(files, dir)
	if pending {
		return fmt.Errorf("%s is of release 0.1, or its migration was interrupted: "+
			"start ursula serve on it, or on a copy, until the log says that it is migrated", dir)
	}
	return err
}
