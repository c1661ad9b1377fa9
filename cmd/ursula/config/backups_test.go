package config

import (
	"strings"
	"testing"
)

func TestSettingsOfScheduledBackups(t *testing.T) {
	for args, want := range map[string]string{
		"--cold s3://bucket/p --backup-interval 24h":                    "",
		"--cold dir:/srv/cold --backup-interval 1m --backup-keep 1":     "",
		"--backup-interval 0 --backup-keep 7":                           "",
		"--backup-interval 24h":                                         "backup-interval: backups need an object store",
		"--cold dir:/srv/cold --backup-interval 59s":                    "backup-interval: 59s is too short",
		"--cold dir:/srv/cold --backup-interval 24h --backup-keep 0":    "backup-keep: 0 is not between 1 and 1000",
		"--cold dir:/srv/cold --backup-interval 24h --backup-keep 1001": "backup-keep: 1001 is not between",
		"--cold dir:/srv/cold --backup-keep 7":                          "no backups are made without backup-interval",

		"--cold dir:/srv/cold --backup-interval 24h --cluster-listen 127.0.0.1:4439": "backups need an object store",
	} {
		if _, err := load(t, strings.Fields(args)...); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}
