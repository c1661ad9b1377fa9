package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"

	"ursula/core/storage/vfs"
)

// Names in the data directory.
const (
	journalDir  = "journal"
	groupsDir   = "groups"
	coldDir     = "cold"
	membersFile = "members.json"
	phaseFile   = "MIGRATING"
)

// Contents of phaseFile.
const (
	phaseStaged  = "staged\n"  // the new journal and snapshots are complete, under staged names
	phaseCleared = "cleared\n" // the old journal and snapshots are removed
)

// Options name a data directory. All fields are required.
type Options struct {
	FS     vfs.FS
	Dir    string
	Logger *slog.Logger
	// Commit durably marks the directory, so that no earlier release opens it. From then on
	// the caller must call Finish at each start, and never Start.
	Commit func() error
}

// Start migrates the directory if cdaa77f wrote it, and changes nothing otherwise.
func Start(o Options) error {
	if old, err := isOld(o.FS, o.Dir); err != nil || !old {
		return err
	}
	o.Logger.Info("migrating the data directory of release cdaa77f", "dir", o.Dir)
	if err := stage(&o); err != nil {
		return errors.Join(fmt.Errorf("migrate %s, which release cdaa77f can still open: %w", o.Dir, err), discardStaged(&o))
	}
	if err := o.Commit(); err != nil {
		return fmt.Errorf("migrate %s: %w", o.Dir, err)
	}
	return Finish(o)
}

// Finish completes a committed migration. It changes nothing if none is under way.
func Finish(o Options) error {
	phase, err := vfs.ReadFile(o.FS, path.Join(o.Dir, phaseFile), 64)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = finish(&o, string(phase))
	}
	if err != nil {
		return fmt.Errorf("migrate %s (the next start resumes): %w", o.Dir, err)
	}
	o.Logger.Info("the data directory is migrated", "dir", o.Dir)
	return nil
}

// Pending reports whether the directory needs Start or Finish before today's code may read it. It only reads.
func Pending(files vfs.FS, dir string) (bool, error) {
	if _, err := files.Stat(path.Join(dir, phaseFile)); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	return isOld(files, dir)
}

// stage writes the new journal and snapshots beside the old ones.
func stage(o *Options) error {
	if err := discardStaged(o); err != nil {
		return err
	}
	if err := stageGroups(o); err != nil {
		return err
	}
	return setPhase(o, phaseStaged)
}

func finish(o *Options, phase string) error {
	// A process that was killed may have renamed the caller's mark, or the phase, without a sync.
	if err := o.FS.SyncDir(o.Dir); err != nil {
		return err
	}
	switch phase {
	case phaseStaged:
		if err := removeOld(o); err != nil {
			return err
		}
		if err := setPhase(o, phaseCleared); err != nil {
			return err
		}
	case phaseCleared:
	default:
		return fmt.Errorf("%s is damaged: it contains %q", phaseFile, phase)
	}
	for _, step := range []func(*Options) error{publishStaged, convertMembers, convertObjects} {
		if err := step(o); err != nil {
			return err
		}
	}
	if err := o.FS.Remove(path.Join(o.Dir, phaseFile)); err != nil {
		return err
	}
	return o.FS.SyncDir(o.Dir)
}

func setPhase(o *Options, phase string) error {
	return vfs.ReplaceFile(o.FS, path.Join(o.Dir, phaseFile), []byte(phase))
}
