package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"ursula/core/base/shellquote"
	"ursula/core/storage/vfs"
)

// drillFile exists in the directory of a drill: a copy that runs beside its original, and must have
// no effect outside itself.
const drillFile = "DRILL"

// RecordDrill makes the directory that of a drill, until Promote.
func (d *Directory) RecordDrill() error { return d.Save(drillFile, nil) }

// IsDrill reports whether a data directory is that of a drill. The directory need not exist.
func IsDrill(files vfs.FS, dir string) (bool, error) {
	_, err := files.Stat(path.Join(dir, drillFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("data directory: %w", err)
	}
	return err == nil, nil
}

// RefuseDrill returns an error for the directory of a drill, which must not become a member's: the
// other members would call webhooks and expire streams.
func RefuseDrill(files vfs.FS, dir string) error {
	if drill, err := IsDrill(files, dir); !drill {
		return err
	}
	return fmt.Errorf("%s is the directory of a drill, which needs a standalone node. If it is to replace the original, run: %s",
		dir, shellquote.Join("ursula", "ctl", "promote", "--data", dir))
}

// Promote durably ends the drill of a data directory. It takes no lock: a node that runs on the
// directory stays a drill until it stops.
func Promote(files vfs.FS, dir string) error {
	if err := checkSeeded(files, dir); err != nil {
		return err
	}
	if err := files.Remove(path.Join(dir, drillFile)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return files.SyncDir(dir)
}
