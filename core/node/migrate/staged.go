package migrate

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	"ursula/core/storage/vfs"
)

const stagedSuffix = ".migrated"

// stagedFS shows only the files whose names end with stagedSuffix, without it. A journal or a
// snapshot store on it shares its directory with the old one. Directories keep their names.
type stagedFS struct{ vfs.FS }

func (s stagedFS) Create(name string) (vfs.File, error) { return s.FS.Create(name + stagedSuffix) }
func (s stagedFS) Open(name string) (vfs.File, error)   { return s.FS.Open(name + stagedSuffix) }
func (s stagedFS) Remove(name string) error             { return s.FS.Remove(name + stagedSuffix) }
func (s stagedFS) Stat(name string) (int64, error)      { return s.FS.Stat(name + stagedSuffix) }

func (s stagedFS) Age(name string) (time.Duration, error) { return s.FS.Age(name + stagedSuffix) }

func (s stagedFS) OpenReadWrite(name string) (vfs.File, error) {
	return s.FS.OpenReadWrite(name + stagedSuffix)
}

func (s stagedFS) Rename(from, to string) error {
	return s.FS.Rename(from+stagedSuffix, to+stagedSuffix)
}

// Lock takes no lock: the old journal is open at the same time, and holds the one of the directory.
func (stagedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (s stagedFS) List(dir string) (staged []string, err error) {
	names, err := s.FS.List(dir)
	for _, name := range names {
		if name, ok := strings.CutSuffix(name, stagedSuffix); ok {
			staged = append(staged, name)
		}
	}
	return staged, err
}

// discardStaged removes what an uncommitted migration left.
func discardStaged(o *Options) error {
	return eachStateFile(o, func(name string) error {
		if !strings.HasSuffix(name, stagedSuffix) {
			return nil
		}
		return o.FS.Remove(name)
	})
}

// removeOld removes the old journal and snapshots. Staged files may have the same names, so it
// must not run once one of them is published.
func removeOld(o *Options) error {
	return eachStateFile(o, func(name string) error {
		if ext := path.Ext(name); ext != ".seg" && ext != ".snap" {
			return nil
		}
		return o.FS.Remove(name)
	})
}

func publishStaged(o *Options) error {
	return eachStateFile(o, func(name string) error {
		final, ok := strings.CutSuffix(name, stagedSuffix)
		if !ok {
			return nil
		}
		return o.FS.Rename(name, final)
	})
}

// eachStateFile calls change with the files of the journal and of the groups, and syncs their
// directories.
func eachStateFile(o *Options, change func(name string) error) error {
	dirs, err := numberedDirs(o.FS, path.Join(o.Dir, groupsDir), "")
	if err != nil {
		return err
	}
	for _, dir := range append(dirs, path.Join(o.Dir, journalDir)) {
		names, err := o.FS.List(dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := change(path.Join(dir, name)); err != nil {
				return err
			}
		}
		if err := o.FS.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// numberedDirs returns the paths in a directory whose names are a prefix and a group's number.
func numberedDirs(files vfs.FS, dir, prefix string) (paths []string, err error) {
	names, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		if number, ok := strings.CutPrefix(name, prefix); ok && len(number) == 5 && strings.Trim(number, "0123456789") == "" {
			paths = append(paths, path.Join(dir, name))
		}
	}
	return paths, err
}
