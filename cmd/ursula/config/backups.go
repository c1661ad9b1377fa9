package config

import (
	"errors"
	"fmt"

	"ursula/core/base/quantity"
	"ursula/core/cold/backup"
)

const defaultBackupKeep = 7

func (c Config) validateBackups() error {
	b := c.Backups
	if b.Interval == 0 && b.Keep == 0 { // programs may leave both fields out
		return nil
	}
	var problems []error
	if b.Interval != 0 && b.Interval < backup.MinInterval {
		problems = append(problems, fmt.Errorf("backup-interval: %s is too short: want at least %s, or 0 for no scheduled backups",
			quantity.FormatDuration(b.Interval), quantity.FormatDuration(backup.MinInterval)))
	}
	if b.Keep < 1 || b.Keep > backup.MaxKeep {
		problems = append(problems, fmt.Errorf("backup-keep: %d is not between 1 and %d", b.Keep, backup.MaxKeep))
	}
	if store := c.Cold.Store; b.Interval != 0 && !store.Shared() && (store.URL == "" || c.Cluster.Enabled()) {
		problems = append(problems, errors.New("backup-interval: backups need an object store with checkpoints: "+
			"set --cold s3://BUCKET/PREFIX, or --cold dir:PATH on a standalone node"))
	}
	return errors.Join(problems...)
}

// checkBackupKeep refuses backup-keep alone, whose author expects backups. An explicit interval of
// 0 is accepted, because the output of `config print` has every key.
func (l *Loaded) checkBackupKeep() error {
	if from := l.origins["backup-keep"]; from != "default" && l.origins["backup-interval"] == "default" {
		return fmt.Errorf("backup-keep (%s): no backups are made without backup-interval: set that too, such as to 24h", from)
	}
	return nil
}
