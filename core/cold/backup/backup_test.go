package backup_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/manifest"
	"ursula/core/objstore/dirstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// groups has the notes of one backup name. Each call takes a random time, and a note that is marked
// as gone disappears at once, as if its leader had deleted the part.
type groups struct {
	mu      sync.Mutex
	random  *rand.Rand
	version uint64
	notes   [3]forward.Entry
	// elections counts the next commits of each group that end with an unknown outcome. Half of
	// them take effect.
	elections [3]int
}

func (g *groups) delay() {
	g.mu.Lock()
	d := time.Duration(g.random.ExpFloat64() * float64(time.Second))
	g.mu.Unlock()
	time.Sleep(d)
}

func (g *groups) Each(ctx context.Context, do func(context.Context, uint32) error) error {
	var all errgroup.Group
	for id := range uint32(len(g.notes)) {
		all.Go(func() error { return do(ctx, id) })
	}
	return all.Wait()
}

func (g *groups) Metadata(_ context.Context, group uint32, prefix string) ([]forward.Entry, error) {
	g.delay()
	g.mu.Lock()
	defer g.mu.Unlock()
	if e := g.notes[group]; strings.HasPrefix(e.Key, prefix) {
		return []forward.Entry{e}, nil
	}
	return nil, nil
}

func (g *groups) Commit(_ context.Context, id uint32, c *stream.Command) error {
	g.delay()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.elections[id] == 0 {
		return g.apply(id, c)
	}
	g.elections[id]--
	if g.random.IntN(2) == 0 {
		g.apply(id, c)
	}
	return group.ErrUnknownOutcome
}

func (g *groups) apply(group uint32, c *stream.Command) error {
	if c.Metadata.Checks[0].Version != g.notes[group].Version {
		return stream.ErrMetadataConflict
	}
	g.version++
	set := c.Metadata.Sets[0]
	note, err := cold.ReadBackupNote(set.Value, g.version)
	g.notes[group] = forward.Entry{}
	if !note.Gone {
		g.notes[group] = forward.Entry{Key: set.Key, Value: set.Value, Version: g.version}
	}
	return err
}

// owners returns the request of each group's note, or "-".
func (g *groups) owners() (all string) {
	for _, e := range g.notes {
		if note, err := cold.ReadBackupNote(e.Value, e.Version); err == nil {
			all += note.Request
		} else {
			all += "-"
		}
	}
	return all
}

// race runs two calls in many interleavings, and passes their errors and the groups' owners to
// check.
func race(t *testing.T, first, second func(*backup.Manager) error, check func(first, second error, owners string) bool) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			g := &groups{random: rand.New(rand.NewPCG(seed, 0))}
			m, done := &backup.Manager{Groups: g, Kick: func() {}}, make(chan error)
			go func() { done <- first(m) }()
			time.Sleep(time.Duration(seed%5) * time.Second)
			b, a := second(m), <-done
			if !check(a, b, g.owners()) {
				t.Fatalf("seed %d: the calls returned %v and %v, and the groups have the notes %s", seed, a, b, g.owners())
			}
		}
	})
}

func create(request string) func(*backup.Manager) error {
	return func(m *backup.Manager) error { return m.CreateBackup(context.Background(), "same", request) }
}

func TestChangesOfLeaderLeaveNoPartialBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(50) {
			g := &groups{random: rand.New(rand.NewPCG(seed, 0)), elections: [3]int{1, 3, 2}}
			m := &backup.Manager{Groups: g, Kick: func() {}}
			if err := create("a")(m); err != nil || g.owners() != "aaa" {
				t.Fatalf("seed %d: CreateBackup returned %v, and the groups have the notes %s", seed, err, g.owners())
			}
			g.elections = [3]int{2, 1, 3}
			if err := m.DeleteBackup(t.Context(), "same"); err != nil || g.owners() != "---" {
				t.Fatalf("seed %d: DeleteBackup returned %v, and the groups have the notes %s", seed, err, g.owners())
			}
		}
	})
}

func TestOneOfTwoConcurrentCreationsWins(t *testing.T) {
	race(t, create("a"), create("b"), func(a, b error, owners string) bool {
		return a == nil && errors.Is(b, manifest.ErrBackupExists) && owners == "aaa" ||
			b == nil && errors.Is(a, manifest.ErrBackupExists) && owners == "bbb"
	})
}

func TestADeletionDuringTheCreationLeavesNoPartialBackup(t *testing.T) {
	remove := func(m *backup.Manager) error { return m.DeleteBackup(context.Background(), "same") }
	race(t, create("a"), remove, func(created, deleted error, owners string) bool {
		if deleted != nil { // it came first
			return errors.Is(deleted, manifest.ErrNoBackup) && created == nil && owners == "aaa"
		}
		return (created == nil || errors.Is(created, manifest.ErrNoBackup)) && owners == "---"
	})
}

// A client repeats a request whose answer it has missed, so a deletion under way is no error.
func TestTwoConcurrentDeletionsDeleteTheBackup(t *testing.T) {
	remove := func(m *backup.Manager) error { return m.DeleteBackup(context.Background(), "same") }
	twice := func(m *backup.Manager) error {
		if err := create("a")(m); err != nil {
			return err
		}
		var deletions errgroup.Group
		for range 2 {
			deletions.Go(func() error {
				if err := remove(m); !errors.Is(err, manifest.ErrNoBackup) {
					return err
				}
				return nil // the other had finished
			})
		}
		return deletions.Wait()
	}
	race(t, twice, func(*backup.Manager) error { return nil }, func(err, _ error, owners string) bool {
		return err == nil && owners == "---"
	})
}

func TestABackupThatOnlyTheStoreHasCanBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "cold"})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		if err := manifest.WriteBackup(t.Context(), store, manifest.BackupID{Name: "b", Request: "r"}, new(manifest.BackupPart)); err != nil {
			t.Fatal(err)
		}
		g := &groups{random: rand.New(rand.NewPCG(1, 1))}
		m := &backup.Manager{Groups: g, Store: store, Kick: func() {}}
		if err := m.DeleteBackup(t.Context(), "other"); !errors.Is(err, manifest.ErrNoBackup) {
			t.Errorf("another name: %v", err)
		}
		if err := m.DeleteBackup(t.Context(), "b"); err != nil || g.version != 3 || g.owners() != "---" {
			t.Errorf("%v, after %d commits that leave %q", err, g.version, g.owners())
		}
	})
}
