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
	"ursula/core/cold/manifest"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

const every = 30 * time.Second

// leader leads group 0, whose streams need some objects.
type leader struct {
	mu           sync.Mutex
	needed       []coldobject.ID
	checkpointed bool
	catchUp      func(context.Context, string) error

	machine    *stream.Machine
	leaderless bool
	unrecorded cold.Unrecorded
}

func (l *leader) need(ids ...coldobject.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.needed = ids
}

func (l *leader) Objects(uint32) []coldobject.ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.needed
}

func (l *leader) Led() []uint32                { return []uint32{0} }
func (l *leader) Checkpointed(uint32) bool     { return l.checkpointed }
func (l *leader) Replicas() []Replica          { return []Replica{l} }
func (l *leader) Backups() []cold.BackupNote   { return nil }
func (l *leader) ID() uint32                   { return 0 }
func (l *leader) Unrecorded() *cold.Unrecorded { return &l.unrecorded }
func (l *leader) TakeDamage() []cold.Damage    { return nil }

func (l *leader) Refers(object uint64) bool {
	return slices.Contains(l.Objects(0), coldobject.Of(0, object))
}

func (l *leader) change(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.machine == nil {
		l.machine = stream.NewMachine(0)
	}
	do()
}

func (l *leader) listed() (notes []cold.DamageNote) {
	l.change(func() { notes = cold.DamageIn(0, l.machine) })
	return notes
}

func (l *leader) Damage() []cold.DamageNote { return l.unrecorded.With(l.listed()) }

func (l *leader) Commit(_ context.Context, _ uint32, c *stream.Command) (err error) {
	l.change(func() {
		if err = context.DeadlineExceeded; !l.leaderless {
			result, _ := l.machine.Apply(c, nil)
			err = result.Err
		}
	})
	return err
}

// audited runs an auditor on an empty store.
func audited(t *testing.T, l *leader) (*Auditor, *dirstore.Store) {
	t.Helper()
	store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: t.TempDir()})
	must(t, err)
	a := new(Auditor)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		a.Run(ctx, Options{Groups: l, Objects: store, Roots: store, Commit: l.Commit, Every: every, CatchUp: l.catchUp, Log: slog.New(slog.DiscardHandler)})
	})
	t.Cleanup(func() { stop(); running.Wait(); store.Close() })
	return a, store
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func requireLost(t *testing.T, a *Auditor, after time.Duration, want ...string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []string
	for _, d := range a.Objects() {
		got = append(got, d.Key)
	}
	for _, group := range a.Roots() {
		got = append(got, coldobject.Prefix(group)+"root.json")
	}
	if !slices.Equal(got, want) {
		t.Fatalf("lost: %q, want %q", got, want)
	}
}

func TestOnlyNeededObjectsAreFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		garbage, swept, present := coldobject.ID{Object: 1}, coldobject.ID{Object: 2}, coldobject.ID{Object: 3}
		restored, deleted := coldobject.ID{Object: 4}, coldobject.ID{Object: 5}
		l := &leader{needed: []coldobject.ID{swept, present, restored, deleted}}
		a, store := audited(t, l)
		must(t, store.Put(t.Context(), present.Key(), []byte("x")))
		for _, key := range []string{garbage.Key(), swept.Key(), present.Key(), restored.Key(), deleted.Key(), "heartbeat.json"} {
			a.NotFound(key)
		}
		requireLost(t, a, checkEvery)
		l.need(present, restored, deleted) // this replica was behind
		requireLost(t, a, checkEvery, restored.Key(), deleted.Key())
		must(t, store.Put(t.Context(), restored.Key(), []byte("x")))
		requireLost(t, a, every, deleted.Key())
		l.need(present, restored)
		requireLost(t, a, every)
	})
}

func TestALaggingReplicaReportsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deleted, undecided, lost := coldobject.ID{Object: 1}, coldobject.ID{Object: 2}, coldobject.ID{Object: 3}
		l := &leader{needed: []coldobject.ID{deleted, undecided, lost}}
		l.catchUp = func(_ context.Context, key string) error {
			if key == undecided.Key() {
				return context.DeadlineExceeded
			}
			if key == deleted.Key() {
				l.need(undecided, lost)
			}
			return nil
		}
		a, _ := audited(t, l)
		for _, id := range l.Objects(0) {
			a.NotFound(id.Key())
		}
		requireLost(t, a, 3*checkEvery, lost.Key())
	})
}

func TestSamplesFindWhatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rootKey = "g00000/root.json"
		object, metadata := coldobject.ID{Object: 1}, coldobject.ID{Object: 2}
		a, store := audited(t, &leader{needed: []coldobject.ID{object}, checkpointed: true})
		requireLost(t, a, every, rootKey)

		w := manifest.NewWriter(store, manifest.StoreIdentity{Store: "s", Epoch: 1}, 0)
		_, err := w.Claim(t.Context(), 1)
		must(t, err)
		must(t, w.Write(t.Context(), manifest.Root{Applied: 1, Metadata: metadata.Object}))
		requireLost(t, a, every+3*checkEvery, object.Key(), metadata.PrivateKey())

		must(t, store.Put(t.Context(), rootKey, []byte("not JSON")))
		requireLost(t, a, every, object.Key(), rootKey)
		// A newer version must not count as damage, because the fix for damage is deletion.
		must(t, store.Put(t.Context(), rootKey, []byte(`{"version":99}`)))
		requireLost(t, a, every, object.Key())
	})
}

func TestAGroupWithoutACheckpointNeedsNoRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := audited(t, &leader{})
		requireLost(t, a, 2*every)
	})
}

func TestAReportIsASuspectUntilItIsListedOrCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needed, unneeded := coldobject.ID{Object: 1}, coldobject.ID{Object: 2}
		l := new(leader)
		l.need(needed)
		a, _ := audited(t, l)
		synctest.Wait()
		a.NotFound(needed.Key())
		a.NotFound(unneeded.Key())
		time.Sleep(checkEvery / 2)
		for round, want := range []struct{ suspects, listed int }{{2, 0}, {1, 0}, {0, 1}} {
			if suspects, listed := a.Suspects(), len(l.listed()); suspects != want.suspects || listed != want.listed {
				t.Errorf("after %d rounds: %d suspects and %d notes, want %+v", round, suspects, listed, want)
			}
			time.Sleep(checkEvery)
		}
	})
}
