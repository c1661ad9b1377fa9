package restore_test

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/node"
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
		if err := audited.Commit(t.Context(), 0, cold.DamageNote{Damage: damage}.Add()); err != nil {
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

// auditedRepair runs a node's auditor until the test ends, and returns the servers' side of a
// repair.
func auditedRepair(t *testing.T, s shared, n *node.Node) (*leader.Node, *audit.Auditor) {
	auditor, audited, repairs := new(audit.Auditor), n.Cold().Audit, n.Cold().Repair
	audited.Every, audited.Log = time.Minute, slog.New(slog.DiscardHandler)
	repairs.Documents, repairs.Record = s, auditor.Record
	go auditor.Run(t.Context(), audited)
	synctest.Wait()
	return leader.New(repairs), auditor
}

func TestARepairListsTheDamageThatItProves(t *testing.T) {
	for _, backupOnly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newShared(t)
			n := beforeRewrite(t, s, faultfs.New())
			defer closeNode(t, n)
			backUp(t, n, "b")
			objects := func() []coldobject.ID { return n.Cold().Audit.Groups.Objects(1) }
			before := objects()
			rewrite(t, n)
			candidates, others := objects(), before
			if backupOnly {
				candidates, others = others, candidates
			}
			keys := []string{}
			for _, id := range candidates {
				if !slices.Contains(others, id) {
					keys = append(keys, id.Key())
					rotInPlace(t, s, id.Key())
				}
			}
			repairs, auditor := auditedRepair(t, s, n)
			want := func(q repair.Query, lacking, listed bool) {
				t.Helper()
				q.Group = 1
				page, err := repairs.Objects(t.Context(), q)
				notes, failure := n.Cold().Damage(t.Context())
				if err != nil || failure != nil || len(page.Objects) > 0 != lacking || len(notes) > 0 != listed || len(auditor.Objects()) > 0 != listed {
					t.Fatalf("only for a backup %v: %+v finds %+v, %v; the list has %+v, %v", backupOnly, q, page.Objects, err, notes, failure)
				}
			}
			want(repair.Query{Suspects: keys, DryRun: true}, true, false)
			want(repair.Query{Suspects: keys}, true, true)
			if err := errors.Join(repairs.Renew(t.Context(), 1), auditor.Recheck(t.Context())); err != nil {
				t.Fatal(err)
			}
			want(repair.Query{}, true, true)
			if !backupOnly {
				wantDeletionCheck(t, n, "b", audit.ErrLastCopy)
				return
			}
			if err := errors.Join(n.Cold().Backups.DeleteUnlessLastCopy(t.Context(), "b"), auditor.Recheck(t.Context())); err != nil {
				t.Fatal(err)
			}
			want(repair.Query{}, false, false)
		})
	}
}

// rotInPlace flips a bit of an object, which no listing shows.
func rotInPlace(t *testing.T, s shared, key string) {
	t.Helper()
	content, _, err := s.Read(t.Context(), key, 1<<30)
	if err == nil {
		content[len(content)-1] ^= 1
		err = s.Put(t.Context(), key, content)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestUnrecordedDamageKeepsBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShared(t)
		n := beforeRewrite(t, s, faultfs.New())
		defer closeNode(t, n)
		backUp(t, n, "b")
		groups := n.Cold().Audit.Groups
		note := cold.DamageNote{Key: groups.Objects(0)[0].Key()}
		groups.Replicas()[0].Unrecorded().Add(note)
		wantDeletionCheck(t, n, "b", audit.ErrLastCopy)
		groups.Replicas()[0].Unrecorded().Remove(note)
		wantDeletionCheck(t, n, "b", nil)
	})
}
