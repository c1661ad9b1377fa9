package cold

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
)

// The grace period of a backup that is deleted unread must not end the warning about another one.
func TestADeletedBackupDoesNotHideAnUnreadableOne(t *testing.T) {
	now, key := time.Now(), coldobject.Of(0, 5).Key()
	rotated := BackupNote{Name: "rotated", Term: 1, To: 10}
	archived := BackupNote{Name: "archived", Term: 1, To: 10}
	pins := newBackupPins([]BackupNote{rotated, archived}, time.Hour, now)
	for _, pin := range pins.all {
		pin.err = errors.New("a table is archived")
	}
	causesWith := func(notes ...BackupNote) (causes string) {
		pins.update(notes, nil, now)
		pins.takeChanged()
		if !pins.keep(key, 0) {
			t.Fatal("the object is not kept")
		}
		for _, pin := range pins.all {
			_, cause := pin.overdue(now)
			causes += cause
		}
		return causes
	}
	if causes := causesWith(archived); !strings.Contains(causes, `"archived" cannot be read`) {
		t.Errorf("the object is overdue because of %q, want the unreadable backup", causes)
	}
	if causes := causesWith(); causes != "" {
		t.Errorf("within the grace periods of both backups, the object is overdue because of %q", causes)
	}
}
