package node

import (
	"cmp"
	"fmt"
	"log/slog"

	"ursula/core/node/migrate"
	"ursula/core/storage/vfs"
)

// migrateDirectory converts a directory of release cdaa77f, or completes a conversion that was interrupted.
func migrateDirectory(d *Directory, log *slog.Logger) error {
	id := d.Identity()
	o := migrate.Options{
		FS: d.files, Dir: d.dir, Logger: cmp.Or(log, slog.New(slog.DiscardHandler)),
		Commit: func() error {
			id.Version = migratedVersion
			return d.write(id)
		},
	}
	switch {
	case id.Version == migratedVersion:
		return migrate.Finish(o)
	case id.Version == identityVersion && id.Engine.Durable():
		if err := checkBegun(d); err != nil { // the migration would create a missing journal
			return err
		}
		return migrate.Start(o)
	}
	return nil
}

// checkMigrated refuses a directory that must be migrated first, for a reader that may not change it.
func checkMigrated(files vfs.FS, dir string) error {
	pending, err := migrate.Pending(files, dir)
	if pending {
		return fmt.Errorf("%s is of release cdaa77f, or its migration was interrupted: "+
			"start ursula serve on it, or on a copy, until the log says that it is migrated", dir)
	}
	return err
}
