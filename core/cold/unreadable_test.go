package cold_test

import (
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
)

// The test calls the gateChecker itself, because the leader's pins keep the same objects.
func TestGateKeepsWhatALostPartMayNeed(t *testing.T) {
	variants := []string{"absent", "without a root", "child's without a root", "under way", "half deleted"}
	inWorlds(t, variants, func(t *testing.T, w *world, how string) {
		w.stored(t, "v1/a")
		const bound = 7
		older, newer := coldobject.ID{Object: bound}.Key(), coldobject.ID{Object: bound + 1}.Key()
		id, notes := manifest.BackupID{Name: "b", Request: "r"}, make(map[manifest.BackupID]uint64)
		part, want := manifest.BackupPart{To: bound, Root: manifest.Root{Group: 1}}, true
		switch how {
		case "absent":
			notes[id] = bound
		case "without a root":
			part.Root.Group, part.Missing, notes[id] = 0, 1, bound
		case "child's without a root":
			part.Missing = 1
		case "under way":
			notes[id], want = 0, false
		case "half deleted":
			want = false
		}
		noError(t, manifest.WriteBackup(t.Context(), w.store, id, &part))
		m := deletion.Manifest{Objects: w.store, Documents: w.store, Identity: testStore}
		request := deletion.Request{Term: w.group.Term(), Candidates: []string{older, newer}, Backups: notes}
		found, err := new(deletion.GateChecker).Check(t.Context(), m, request)
		noError(t, err)
		gate := deletion.NewGate(w.store, w.group, true)
		gate.Update(found)
		if gate.Clears(older) == want || !gate.Clears(newer) || found.Vetoes[older].Known {
			t.Errorf("want the older object kept: %v; got %+v", want, found)
		}
	})
}

// The node's slot map lags, and group 1 has no root. Only the parent's root shows that there is a
// group 2.
func TestGateFindsAChildBeyondAnAbsentRoot(t *testing.T) {
	inWorlds(t, []string{"check", "save"}, func(t *testing.T, w *world, operation string) {
		defer w.beat(t)()
		key := w.stored(t, "v1/a")
		w.splitAs(w.group, 2, true)
		pass(3 * testGrace)
		m := deletion.Manifest{Objects: w.store, Documents: w.store, Identity: testStore}
		if operation == "check" {
			found, err := new(deletion.GateChecker).Check(t.Context(), m, deletion.Request{Term: w.group.Term(), Candidates: []string{key}})
			if err != nil || found.Vetoes[key].Group != 2 {
				t.Errorf("want a veto of group 2; got %+v, %v", found.Vetoes, err)
			}
			return
		}
		root, err := manifest.ReadRoot(t.Context(), w.store, 0)
		noError(t, err)
		id, err := m.SaveRoots(t.Context(), root, time.Now())
		noError(t, err)
		_, err = manifest.ReadBackup(t.Context(), w.store, id, 2)
		noError(t, err)
	})
}
