package backup_test

import (
	"fmt"
	"slices"
	"testing"

	"ursula/core/cold/manifest"
)

// A script may delete, by name, each backup that is listed as incomplete.
func TestABackupWithoutNotesIsListedOnlyIfItsDeletionLosesNoGoodOne(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for name, groups := range map[string]uint32{"partial": 1, "reused": 1, "whole": 2} {
			id := manifest.BackupID{Name: name, Request: "old"}
			for group := range groups {
				part := manifest.BackupPart{To: 1, Root: manifest.Root{Group: group}}
				if err := manifest.WriteBackup(c.t.Context(), c.store, id, &part); err != nil {
					t.Fatal(err)
				}
			}
		}
		wantListed := func(want ...string) {
			t.Helper()
			all, err := c.manager().CheckedBackups(c.t.Context())
			var got []string
			for _, b := range all {
				got = append(got, fmt.Sprintf("%s %d/%d %v", b.Name, b.Groups, b.Of, b.Complete()))
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("listed %q, want %q: %v", got, want, err)
			}
		}
		if err := c.manager().CreateBackup(c.t.Context(), "reused", "new"); err != nil {
			t.Fatal(err)
		}
		wantListed("reused 2/2 true", "partial 1/2 false")
		if err := c.manager().DeleteBackup(c.t.Context(), "reused"); err != nil {
			t.Fatal(err)
		}
		wantListed("partial 1/2 false", "reused 1/2 false")
	})
}
