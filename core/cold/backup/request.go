package backup

import (
	"fmt"
	"math/rand/v2"
	"time"

	"ursula/core/cold/manifest"
)

// NewRequest returns a unique manifest.BackupID.Request. Backups are ordered by their requests, so
// the nanoseconds follow the timestamp: a script can make two backups in one second.
func NewRequest(now time.Time) string {
	return fmt.Sprintf("%s-%09d%08x", now.UTC().Format(manifest.RequestTime), now.Nanosecond(), rand.Uint32())
}
