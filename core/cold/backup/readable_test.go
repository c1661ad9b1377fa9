package backup_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"ursula/core/cold/audit"
	"ursula/core/cold/backup"
	"ursula/core/objstore"
)

func TestTheLastReadableBackupStaysBesideUnreadableOnes(t *testing.T) {
	// A letter is a backup, oldest first: it is readable, needs a withheld object, is damaged, or
	// cannot be checked in an outage. The capital one is deleted.
	for backups, want := range map[string]error{
		"R": nil, "W": nil, "Rr": nil, "rR": nil, "rW": nil, "Ww": nil, "rD": nil, "Rrw": nil, "Rwr": nil, "rwR": nil, "wrR": nil,
		"Rw": audit.ErrLastCopy, "Rd": audit.ErrLastCopy, "wR": audit.ErrLastCopy, "rRww": audit.ErrLastCopy,
		"Ro": objstore.ErrUnavailable, "Ow": objstore.ErrUnavailable,
	} {
		inCluster(t, func(c *cluster) {
			store, m := &withholding{Conditional: c.store}, c.manager()
			var reported []string
			m.Store, m.Withheld = store, func() []string { return reported }
			var deleted int
			for i, letter := range backups {
				data := uint64(2*i + 1)
				c.checkpoint(data, data+1)
				if letter < 'a' {
					deleted, letter = i, letter+'a'-'A'
				}
				if cause := map[rune]error{'w': objstore.ErrRefused, 'o': objstore.ErrUnavailable}[letter]; cause != nil {
					store.errs.Store(keyOf(data), cause)
					reported = append(reported, keyOf(data))
				}
				c.inject(faults{lacking: letter == 'd'})
				if err := m.CreateBackup(c.t.Context(), fmt.Sprint("b", i), backup.NewRequest(time.Now())); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
			}
			name := fmt.Sprint("b", deleted)
			if err := m.DeleteUnlessLastCopy(c.t.Context(), name); !errors.Is(err, want) || c.exists(deleted) != (want != nil) {
				t.Errorf("%s: %v, want %v", backups, err, want)
			}
			if want == nil {
				return
			}
			if err := m.DeleteBackup(c.t.Context(), name); err != nil || c.exists(deleted) {
				t.Errorf("%s, with consent: %v", backups, err)
			}
		})
	}
}
