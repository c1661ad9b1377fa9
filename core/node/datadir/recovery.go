package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"syscall"

	"ursula/core/node/migrate"
	"ursula/core/storage/vfs"
)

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
			"start ursula serve on it, or on a copy, without --cluster-listen and --peers, until the log says that it is migrated", dir)
	}
	return err
}
