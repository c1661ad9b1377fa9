package audit

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// replicated is the state of group 0, which all members share.
type replicated struct {
	mu      sync.Mutex
	machine *stream.Machine
}

func (r *replicated) Referring(coldobject.ID) []uint32 { return []uint32{0} }

func (r *replicated) Damage() []cold.DamageNote {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cold.DamageIn(0, r.machine)
}

func (r *replicated) Commit(_ context.Context, _ uint32, c *stream.Command) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	result, _ := r.machine.Apply(c, nil)
	return result.Err
}

type follower struct{ *leader }

func (follower) Led() []uint32 { return nil }

func TestAFollowersFindingOutlivesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
		must(t, err)
		defer store.Close()
		id, state := coldobject.ID{Object: 1}, &replicated{machine: stream.NewMachine(0)}
		l := &leader{needed: []coldobject.ID{id}}
		run := func(g Groups, d time.Duration, reports ...cold.Damage) *Auditor {
			ctx, stop := context.WithTimeout(t.Context(), d+checkEvery/2)
			defer stop()
			a := new(Auditor)
			for _, d := range reports {
				a.Report(d)
			}
			a.Run(ctx, Options{Groups: g, Objects: store, Notes: state, Every: every, Log: slog.New(slog.DiscardHandler)})
			return a
		}
		must(t, store.Put(t.Context(), id.Key(), []byte("this is not what was written, and has no footer either")))
		run(follower{l}, 2*checkEvery, cold.Damage{Key: id.Key()}, cold.Damage{Key: id.Key(), Anywhere: true})
		must(t, state.Commit(t.Context(), 0, cold.DamageNote{Damage: cold.Damage{Key: id.Key()}, Member: "removed"}.Add()))

		want := cold.Damage{Key: id.Key(), Index: true}
		if got := run(l, every).Objects(); !slices.Equal(got, []cold.Damage{want}) {
			t.Errorf("a new leader finds %+v", got)
		}
		if notes := state.Damage(); len(notes) != 1 || notes[0].Damage != want {
			t.Errorf("the list has %+v", notes)
		}
		l.need()
		run(l, every)
		if notes := state.Damage(); len(notes) != 0 {
			t.Errorf("without a need for the object, the list has %+v", notes)
		}
	})
}
