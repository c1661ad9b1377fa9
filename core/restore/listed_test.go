package restore_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/audit"
	"ursula/core/node"
	"ursula/core/storage/vfs/faultfs"
)

// The store tells the auditor of each read that finds no object, as a server's does. But a backup
// reads only the first of the objects that a listing lacks, and an empty object is found.
func TestAllThatABackupFindsMissingIsListed(t *testing.T) {
	for _, variant := range []string{"deleted", "empty"} {
		t.Run(variant, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &versionedStore{newShared(t), newShared(t), new(audit.Auditor)}
				o := s.options(t, faultfs.New())
				o.Groups, o.Objects = 1, func() (node.Objects, error) { return s, nil }
				n := open(t, o)
				defer closeNode(t, n)
				audited := n.Cold().Audit
				audited.Every, audited.Log = time.Hour, slog.New(slog.DiscardHandler)
				ctx, stop := context.WithCancel(t.Context())
				var running sync.WaitGroup
				running.Go(func() { s.auditor.Run(ctx, audited) })
				defer running.Wait()
				defer stop()

				// The tables get merged, so that checkpoints no longer read the first objects.
				for i := range 12 {
					create(t, n, i)
					time.Sleep(21 * time.Second)
				}
				var lost, listed []string
				for _, id := range audited.Groups.Objects(0) {
					lost = append(lost, id.Key())
					err := s.Delete(ctx, id.Key())
					if variant == "empty" {
						err = errors.Join(err, s.Put(ctx, id.Key()))
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				if err := n.Cold().Backups.CreateBackup(ctx, "damaged", "r"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second)
				notes, err := audit.List(ctx, n.Cold().AllGroups)
				for _, note := range notes {
					listed = append(listed, note.Key)
				}
				if slices.Sort(lost); err != nil || len(lost) < 2 || !slices.Equal(listed, lost) {
					t.Errorf("the list has %q, want %q: %v", listed, lost, err)
				}
			})
		})
	}
}
