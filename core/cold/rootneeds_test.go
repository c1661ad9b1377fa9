package cold_test

import (
	"errors"
	"slices"
	"testing"

	"ursula/core/cold"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// All users of deletion.RootNeeds get the same answer, and differ only in what they make of an
// unreadable table. The gate has its own answer, which must agree.
func TestWhatARootNeeds(t *testing.T) {
	isOutage := func(err error) bool { return err != nil && !manifest.IsLost(err) && !objcheck.IsWithheld(err) }
	for name, c := range map[string]struct {
		table  error            // of reading the table, or nil
		class  func(error) bool // accepts the error of ReadRootNeeds; nil if there is none
		damage bool             // ReadNeeds and rootcheck report damage, and do not fail
		stops  bool             // the gate check fails, and so all deletions wait
	}{
		"intact":   {},
		"missing":  {table: objstore.ErrNotFound, class: manifest.IsLost, damage: true},
		"damaged":  {table: manifest.ErrDamaged, class: manifest.IsLost, damage: true},
		"archived": {table: errArchived, class: objcheck.IsWithheld},
		"denied":   {table: errDenied, class: objcheck.IsWithheld},
		"outage":   {table: objstore.ErrUnavailable, class: isOutage, stops: true},
	} {
		inWorlds(t, []string{name}, func(t *testing.T, w *world, _ string) {
			older := w.drop(t)
			part, data := w.backUpAlone(t, "b")
			newer := w.drop(t)
			w.stop()
			ctx, table, readable := t.Context(), part.Root.Keys()[0], c.table == nil
			var store objstore.Conditional = withholding{w.store, table, c.table}
			if readable {
				store = w.store
			}

			needs, err := deletion.ReadRootNeeds(ctx, store, &part.Root)
			if (err == nil) != readable || err != nil && !c.class(err) {
				t.Errorf("ReadRootNeeds: %v", err)
			}
			if !needs.Has(table) || needs.Has(data) != readable || needs.Has(older) || needs.Has(newer) {
				t.Errorf("ReadRootNeeds: %v", needs.All())
			}

			all, err := cold.ReadNeeds(ctx, store, w.store, w.group, nil)
			fails := !readable && !c.damage
			if (err != nil) != fails || manifest.IsLost(all.Parts[0].Unread) != c.damage || all.Of(data).Any() != readable {
				t.Errorf("ReadNeeds: %+v, %v", all, err)
			}

			report, err := rootcheck.New(store).Check(ctx, &part.Root)
			if (err != nil) != c.stops || !c.stops && !errors.Is(report.Unread, c.table) {
				t.Errorf("Check: %+v, %v", report, err)
			}
			missing, unread := report.Unusable()
			err = errors.Join(err, unread)
			if fails && !errors.Is(err, c.table) || !fails && err != nil || slices.Contains(missing, table) != c.damage {
				t.Errorf("Unusable: %v, %v", missing, err)
			}

			request := deletion.Request{
				Term: w.group.Term(), Candidates: []string{older, data, table, newer},
				Backups: map[manifest.BackupID]uint64{w.group.Backups()[0].BackupID: part.To},
			}
			m := deletion.Manifest{Objects: store, Documents: w.store, Identity: testStore}
			found, err := new(deletion.GateChecker).Check(ctx, m, request)
			if (err != nil) != c.stops {
				t.Errorf("the gate check: %v", err)
			}
			for key, want := range map[string]bool{older: readable, data: false, table: false, newer: !c.stops} {
				if got := w.clears(found, key); got != want {
					t.Errorf("the gate clears %s: %v, want %v", key, got, want)
				}
			}
		})
	}
}
