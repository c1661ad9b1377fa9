package restore_test

import (
	"testing"
	"testing/synctest"

	"ursula/core/cold"
	"ursula/core/restore"
	"ursula/core/storage/vfs/faultfs"
)

// Only the list keeps the sweeper from deleting the older objects that can repair the damage.
func TestTheListOfDamageSurvivesARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := open(t, s.options(t, faultfs.New()))
		fill(t, n)
		audited := n.Cold().Audit
		damage := cold.Damage{Key: audited.Groups.Objects(0)[0].Key(), Length: 1}
		if err := audited.Notes.Commit(t.Context(), 0, cold.DamageNote{Damage: damage}.Add()); err != nil {
			t.Fatal(err)
		}
		if err := n.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		o := s.options(t, faultfs.New())
		if _, err := restore.Restore(t.Context(), s, restore.Options{Node: o}); err != nil {
			t.Fatal(err)
		}
		n = open(t, o)
		defer closeNode(t, n)
		if notes, err := n.Cold().Damage(t.Context()); len(notes) != 1 || notes[0].Damage != damage {
			t.Errorf("the restored list has %+v, %v", notes, err)
		}
	})
}
