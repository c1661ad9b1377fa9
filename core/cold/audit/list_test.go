package audit

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

type follower struct{ *leader }

func (follower) Led() []uint32 { return nil }

func TestAFollowersFindingOutlivesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
		must(t, err)
		defer store.Close()
		id := coldobject.ID{Object: 1}
		l := &leader{needed: []coldobject.ID{id}}
		run := func(g Groups, d time.Duration, reports ...cold.Damage) *Auditor {
			ctx, stop := context.WithTimeout(t.Context(), d+checkEvery/2)
			defer stop()
			a := new(Auditor)
			for _, d := range reports {
				a.Report(d)
			}
			a.Run(ctx, Options{Groups: g, Objects: store, Commit: l.Commit, Every: every, Log: slog.New(slog.DiscardHandler)})
			return a
		}
		must(t, store.Put(t.Context(), id.Key(), []byte("this is not what was written, and has no footer either")))
		run(follower{l}, 2*checkEvery, cold.Damage{Key: id.Key()}, cold.Damage{Key: id.Key(), Anywhere: true})
		must(t, l.Commit(t.Context(), 0, cold.DamageNote{Key: id.Key(), Member: "removed"}.Add()))

		want := cold.Damage{Key: id.Key(), Index: true}
		if got := run(l, every).Objects(); !slices.Equal(got, []cold.Damage{want}) {
			t.Errorf("a new leader finds %+v", got)
		}
		if notes := l.listed(); len(notes) != 1 || notes[0].Damage != want {
			t.Errorf("the list has %+v", notes)
		}
		l.need()
		run(l, every)
		if notes := l.listed(); len(notes) != 0 {
			t.Errorf("without a need for the object, the list has %+v", notes)
		}
	})
}

func TestUnrecordedDamageIsReportedAndListedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := coldobject.ID{Object: 1}
		l := &leader{needed: []coldobject.ID{id}, leaderless: true}
		a, _ := audited(t, l)
		a.NotFound(id.Key())
		requireLost(t, a, 2*every, id.Key())
		if len(l.listed()) != 0 || !cold.ListIsIncomplete(l.Damage()) {
			t.Fatalf("without a leader, the notes are %+v", l.Damage())
		}
		l.change(func() { l.leaderless = false })
		requireLost(t, a, checkEvery, id.Key())
		if len(l.listed()) != 1 || cold.ListIsIncomplete(l.Damage()) {
			t.Fatalf("with a leader, the notes are %+v", l.Damage())
		}
	})
}

func TestObjectsOfBackupsLeaveRoomOnTheList(t *testing.T) {
	for _, backupOnly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := &leader{}
			a, _ := audited(t, l)
			synctest.Wait()
			notes := make([]cold.DamageNote, 2*cold.MaxDamageNotes)
			for i := range notes {
				notes[i].Key, notes[i].BackupOnly = coldobject.Of(0, uint64(i+1)).Key(), backupOnly
			}
			must(t, a.Record(t.Context(), notes))
			want := cold.MaxDamageNotes
			if backupOnly {
				want /= 2
			}
			listed, reported := len(l.listed()), len(a.Objects())
			if listed != want || reported <= listed || reported > listed+128 || cold.ListIsIncomplete(l.Damage()) == backupOnly {
				t.Errorf("only for backups %v: %d notes are listed, and %d reported", backupOnly, listed, reported)
			}
		})
	}
}

func TestSlowCommitsLoseNoNote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := new(leader), new(Auditor)
		a.options.Store(&Options{Groups: l, Commit: func(ctx context.Context, group uint32, c *stream.Command) error {
			time.Sleep(100 * time.Millisecond)
			return l.Commit(ctx, group, c)
		}})
		notes := make([]cold.DamageNote, 400)
		for i := range notes {
			notes[i].Key = coldobject.Of(0, uint64(i+1)).Key()
		}
		must(t, a.Record(t.Context(), notes))
		if listed := len(l.listed()); listed != len(notes) {
			t.Errorf("of %d notes, %d are listed and %d known", len(notes), listed, len(l.Damage()))
		}
	})
}

func TestRecordAllFailsUntilTheListHasTheDamage(t *testing.T) {
	l := &leader{leaderless: true}
	o, notes := Options{Groups: l, Commit: l.Commit}, []cold.DamageNote{{Key: "object"}}
	if err := o.RecordAll(t.Context(), notes); err == nil {
		t.Error("no error without a leader")
	}
	l.change(func() { l.leaderless = false })
	if err := o.RecordAll(t.Context(), notes); err != nil || len(l.listed()) != 1 {
		t.Errorf("%v, and the list has %+v", err, l.listed())
	}
}
