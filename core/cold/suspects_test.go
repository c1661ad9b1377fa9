package cold_test

import (
	"slices"
	"testing"
	"time"

	"ursula/core/cold"
)

func (w *world) wantReported(t *testing.T, want ...cold.Damage) {
	t.Helper()
	got := w.reader.TakeDamage()
	for _, d := range want {
		if !slices.Contains(got, d) {
			t.Errorf("the auditor gets %+v, without %+v", got, d)
		}
	}
}

func TestAGateCheckReportsAllThatIsMissing(t *testing.T) {
	inWorlds(t, []string{"streams", "backup"}, func(t *testing.T, w *world, needer string) {
		a, b := w.stored(t, "v1/a"), w.stored(t, "v1/b")
		if needer == "backup" {
			w.backUp("b")
			pass(time.Second)
			w.delete("v1/a")
			w.delete("v1/b")
			pass(2 * testInterval)
		}
		w.takeAway(t, a)
		w.takeAway(t, b)
		w.succeed()
		w.restart(t)
		pass(2 * testInterval)
		w.wantReported(t, cold.Damage{Key: a}, cold.Damage{Key: b})

		w.group.do(*cold.DamageNote{Key: a}.Add())
		pass(2 * testGrace)
		if got := w.reader.TakeDamage(); !slices.Equal(got, []cold.Damage{{Key: b}}) {
			t.Errorf("once %s is listed, the auditor gets %+v", a, got)
		}
	})
}

func TestDamageThatOnlyABackupNeedsIsReported(t *testing.T) {
	inWorlds(t, []string{"gate check", "scrub"}, func(t *testing.T, w *world, finder string) {
		key := w.stored(t, "v1/a")
		w.backUp("b")
		pass(time.Second)
		if finder == "gate check" {
			key = w.root(t, 0).Keys()[0]
		}
		w.delete("v1/a")
		w.scrub(t)
		noError(t, w.store.Put(t.Context(), key, []byte("damage")))
		w.succeed()
		w.restart(t)
		if pass(2 * testInterval); finder == "scrub" {
			w.scrub(t)
		}
		w.wantReported(t, cold.Damage{Key: key, Anywhere: true})
	})
}
