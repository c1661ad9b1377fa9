package backup_test

import (
	"testing"
	"time"

	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
)

func TestRequestsOfOneSecondSortByTime(t *testing.T) {
	now, previous := time.Date(2027, 1, 3, 12, 1, 38, 0, time.FixedZone("east", 3600)), ""
	for range 200 {
		id := manifest.BackupID{Name: "b", Request: backup.NewRequest(now)}
		if err := id.Check(); err != nil || id.Request <= previous || !id.Time().Equal(now.Truncate(time.Second)) {
			t.Fatalf("at %v, %s follows %s: %v", now, id.Request, previous, err)
		}
		now, previous = now.Add(7*time.Millisecond), id.Request
	}
}
