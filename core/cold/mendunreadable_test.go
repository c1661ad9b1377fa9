package cold_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
)

// leaderOn is like leader, but the repair uses the given store.
func (m mending) leaderOn(store withholding) *leader.Node {
	o := m.leaderOptions()
	o.Objects, o.Documents = store, store
	o.Unreadable = func() []string { return []string{store.prefix} }
	return leader.New(o)
}

// backUpAndGoOn makes a backup, and then stores v1/other and v1/lost in objects of their own. It
// returns the keys of one item of each kind that the repair of v1/lost does not need.
func (m mending) backUpAndGoOn() map[string]string {
	m.create("v1/old", "old")
	m.stored()
	m.backUp("old")
	m.stored()
	m.delete("v1/old")
	m.create("v1/other", "other")
	m.create("v1/lost", "lost")
	other, _ := m.commitObject("v1/other")
	m.commitObject("v1/lost")
	m.ok(m.flusher.Renew(m.t.Context(), 0, true))
	id := m.group.Backups()[0].BackupID
	part, err := manifest.ReadBackup(m.t.Context(), m.store, id, 0)
	m.ok(err)
	root, err := manifest.ReadRoot(m.t.Context(), m.store, 0)
	m.ok(err)
	return map[string]string{
		"backup's part": manifest.BackupKey(id, 0), "backup's table": part.Root.Keys()[0],
		"root": manifest.RootKey(0), "root's table": root.Keys()[0], "stream's object": other,
	}
}

func TestAnUnreadableItemStopsNoRepairOfAnother(t *testing.T) {
	for _, item := range []string{"backup's part", "backup's table", "root", "root's table", "stream's object"} {
		for _, kind := range []error{objstore.ErrArchived, objstore.ErrRefused} {
			t.Run(item+"/"+kind.Error(), func(t *testing.T) {
				mend(t, func(t *testing.T, m mending) {
					bad, lost := m.backUpAndGoOn()[item], m.keyOf("v1/lost")
					content := m.copyStore()[lost]
					m.ok(m.store.Delete(t.Context(), lost))
					m.Cluster = m.leaderOn(withholding{m.store, bad, errors.Join(kind, objstore.ErrUnavailable)})

					page, err := m.Objects(t.Context(), repair.Query{})
					if err != nil || len(page.Objects) != 1 || page.Objects[0].Key != lost {
						t.Fatalf("the group lacks %+v, %v; want %s", page.Objects, err, lost)
					}
					unchecked := slices.ContainsFunc(page.Unchecked, func(u repair.UncheckedObject) bool { return u.Key == bad })
					if !unchecked && !slices.Contains(page.Archived, bad) {
						t.Errorf("%s is neither among the archived %q nor among the unchecked %+v", bad, page.Archived, page.Unchecked)
					}
					onlyArchived := kind == objstore.ErrArchived && (item == "root's table" || item == "stream's object")
					if (len(page.Unchecked) == 0) != onlyArchived {
						t.Errorf("unchecked: %+v", page.Unchecked)
					}
					if outcome, err := m.Put(t.Context(), 0, lost, content); outcome != repair.Stored {
						t.Fatalf("Put = %s, %v", outcome, err)
					}
					m.finish()
				})
			})
		}
	}
}

func TestAnOutageFailsASurveySoThatItIsRepeated(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		for item, key := range m.backUpAndGoOn() {
			_, err := m.leaderOn(withholding{m.store, key, objstore.ErrUnavailable}).Objects(t.Context(), repair.Query{})
			if !errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("%s: %v", item, err)
			}
		}
	})
}

func TestADryRunKnowsThatALostTableOfABackupHidesItsNeeds(t *testing.T) {
	for item, want := range map[string]int{"backup's table": 1, "stream's object": 0} {
		mend(t, func(t *testing.T, m mending) {
			key := m.backUpAndGoOn()[item]
			copies, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "/copies"})
			m.ok(err)
			m.ok(copies.Put(t.Context(), key, m.copyStore()[key]))
			m.ok(m.store.Delete(t.Context(), key))
			o := repair.Options{DryRun: true, Open: func(context.Context, repair.Description) []repair.Source {
				return []repair.Source{{Name: "copies", Stores: []objstore.Store{copies}, Own: true}}
			}}
			var unproven []string
			o.Report = func(e repair.Event) {
				if e.Kind == repair.Acceptable {
					unproven = append(unproven, e.Copy)
				}
			}
			summary, err := repair.Run(t.Context(), m.Cluster, o)
			if len(unproven) > 0 { // the test's first objects have reusable keys
				o.Accept = unproven
				summary, err = repair.Run(t.Context(), m.Cluster, o)
			}
			if err != nil || summary.Unpredicted != want {
				t.Errorf("%s: %+v, %v; want %d unpredicted", item, summary, err, want)
			}
		})
	}
}
