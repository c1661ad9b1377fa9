package cold_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/stream"
)

var (
	errArchived = errors.Join(objstore.ErrArchived, objstore.ErrUnavailable)
	errDenied   = errors.Join(objstore.ErrRefused, objstore.ErrUnavailable)
)

// withholding is a store that fails the reads and deletions of the keys with a prefix.
type withholding struct {
	*dirstore.Store
	prefix string
	err    error
}

func (s withholding) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if strings.HasPrefix(key, s.prefix) {
		return 0, s.err
	}
	return s.Store.Get(ctx, key, dst, offset)
}

func (s withholding) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if strings.HasPrefix(key, s.prefix) {
		return objstore.Object{}, s.err
	}
	return s.Store.Stat(ctx, key)
}

func (s withholding) Read(ctx context.Context, key string, most int64) ([]byte, objstore.Version, error) {
	if strings.HasPrefix(key, s.prefix) {
		return nil, "", s.err
	}
	return s.Store.Read(ctx, key, most)
}

func (s withholding) Delete(ctx context.Context, key string) error {
	if strings.HasPrefix(key, s.prefix) {
		return s.err
	}
	return s.Store.Delete(ctx, key)
}

// withhold starts a new leader, for which the keys with a prefix fail.
func (w *world) withhold(t *testing.T, prefix string, err error) {
	store := withholding{w.store, prefix, err}
	w.succeed()
	w.documents = store
	w.restartOn(t, store)
}

// backUpAlone makes a backup that shares no object with the root, and returns its part and an
// object with its stream's bytes.
func (w *world) backUpAlone(t *testing.T, name string) (part *manifest.BackupPart, key string) {
	key = w.stored(t, "v1/a")
	w.backUp(name)
	pass(time.Second)
	part, err := manifest.ReadBackup(t.Context(), w.store, w.group.Backups()[0].BackupID, 0)
	noError(t, err)
	w.delete("v1/a")
	w.scrubReport(t, w.flusher.Scrub())
	return part, key
}

func TestAnUnreadableBackupKeepsOnlyObjectsUpToItsBound(t *testing.T) {
	failures := map[string]error{"archived": errArchived, "denied": errDenied, "lost": objstore.ErrNotFound}
	cases := []string{"archived table", "denied table", "lost table", "archived part", "denied part"}
	inWorlds(t, cases, func(t *testing.T, w *world, c string) {
		part, kept := w.backUpAlone(t, "b")
		failure, what, _ := strings.Cut(c, " ")
		prefix := part.Root.Keys()[0]
		if what == "part" {
			prefix = manifest.BackupsPrefix
		}
		w.withhold(t, prefix, failures[failure])
		newer := w.drop(t)
		pass(2 * testGrace)
		w.wantObject(t, newer, false)
		if r := w.scrubReport(t, w.flusher.Scrub()); !slices.Equal(r.Backups, []string{"b"}) {
			t.Errorf("a scrub reports %+v", r)
		}
		w.wantObject(t, kept, true)
	})
}

func TestAnUndeletablePartStopsNoOtherBackup(t *testing.T) {
	inWorlds(t, []string{"denied"}, func(t *testing.T, w *world, _ string) {
		w.backUpAlone(t, "a")
		w.withhold(t, manifest.BackupsPrefix+"a/", errDenied)
		w.dropBackups()
		newer := w.drop(t)
		pass(2 * testGrace)
		w.wantObject(t, newer, false)
		w.backUp("b")
		pass(2 * time.Minute)
		if notes := w.group.Backups(); len(notes) != 2 || notes[1].To == 0 {
			t.Errorf("the notes are %+v", notes)
		}
	})
}

// Tables can be written anew from the group's state.
func TestAWithheldTableOfTheRootStopsNoBackup(t *testing.T) {
	failures := map[string]error{"archived": errArchived, "denied": errDenied}
	inWorlds(t, []string{"archived", "denied"}, func(t *testing.T, w *world, c string) {
		w.stored(t, "v1/a")
		w.drop(t)
		tables := w.root(t, 0).Tables
		table := coldobject.ID{Object: tables[len(tables)-1].Blocks[0].Object}
		w.withhold(t, table.Key(), failures[c])
		w.backUp("b")
		pass(testGrace)
		if n := w.group.Backups()[0]; n.To == 0 || n.Missing != 0 {
			t.Errorf("the note is %+v", n)
		}
		w.checkBackups(t, true)
	})
}

// An unfinished backup stops all deletions, so repeated rewrites would fill the store.
func TestABackupRewritesWithheldTablesOnlyOnce(t *testing.T) {
	inWorlds(t, []string{"all objects denied"}, func(t *testing.T, w *world, _ string) {
		w.stored(t, "v1/a")
		w.withhold(t, coldobject.Prefix(0), errDenied)
		w.backUp("b")
		pass(testGrace)
		rewritten := w.root(t, 0).Full
		pass(3 * testGrace)
		if w.root(t, 0).Full != rewritten {
			t.Error("the tables are rewritten again")
		}
	})
}

func TestEachBackupMayRewriteWithheldTables(t *testing.T) {
	inWorlds(t, []string{"denied"}, func(t *testing.T, w *world, _ string) {
		w.stored(t, "v1/a")
		store := withholdingOlder{w.store, new(atomic.Uint64)}
		store.upTo.Store(math.MaxUint64)
		w.succeed()
		w.restartOn(t, store)
		w.backUp("stalled")
		pass(testGrace)
		w.dropBackups()
		pass(testGrace)
		tables := w.root(t, 0).Tables
		store.upTo.Store(tables[len(tables)-1].Blocks[0].Object)
		w.backUp("next")
		pass(testGrace)
		if notes := w.group.Backups(); len(notes) != 1 || notes[0].To == 0 || notes[0].Missing != 0 {
			t.Errorf("the notes are %+v", notes)
		}
	})
}

// withholdingOlder is a store that denies the reads of the cold objects up to a number.
type withholdingOlder struct {
	*dirstore.Store
	upTo *atomic.Uint64
}

func (s withholdingOlder) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if id, ok := coldobject.ParseKey(key); ok && id.Object <= s.upTo.Load() {
		return 0, errDenied
	}
	return s.Store.Get(ctx, key, dst, offset)
}

// A root has at most 8 tables of changes, so later checkpoints must read earlier tables.
func TestAWithheldTableOfTheRootStopsNoMerge(t *testing.T) {
	failures := map[string]error{"archived": errArchived, "denied": errDenied}
	inWorlds(t, []string{"archived", "denied"}, func(t *testing.T, w *world, c string) {
		const streams = 1000 // a full table of at most one block would be rewritten, not kept
		for i := range streams {
			w.create(stream.Name(fmt.Sprintf("v1/%d%x", i, sha256.Sum256(fmt.Append(nil, i)))), "")
		}
		pass(2 * testInterval)
		w.stored(t, "v1/a")
		tables := w.root(t, 0).Tables
		table := coldobject.ID{Object: tables[len(tables)-1].Blocks[0].Object}.Key()
		w.withhold(t, table, failures[c])
		for i := range 12 {
			w.create(stream.Name(fmt.Sprint("v1/later", i)), string(record(1, 15_000)))
			pass(2 * testInterval)
		}
		if got := w.root(t, 0).Streams; got != streams+13 {
			t.Errorf("the root has %d streams, want %d", got, streams+13)
		}
	})
}

// writeCounter is a withholding store that counts the objects and documents written to it.
type writeCounter struct {
	withholding
	writes   *atomic.Int64
	readable *atomic.Bool
}

func (s writeCounter) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if s.readable.Load() || !strings.HasSuffix(key, ".cold") {
		return s.Store.Get(ctx, key, dst, offset)
	}
	return s.withholding.Get(ctx, key, dst, offset)
}

func (s writeCounter) Put(ctx context.Context, key string, data ...[]byte) error {
	s.writes.Add(1)
	return s.Store.Put(ctx, key, data...)
}

func TestAStalledBackupWritesNoObjects(t *testing.T) {
	failures := map[string]error{"archived": errArchived, "denied": errDenied, "failing": objstore.ErrUnavailable}
	inWorlds(t, []string{"archived", "denied", "failing"}, func(t *testing.T, w *world, c string) {
		w.stored(t, "v1/a")
		store := writeCounter{withholding{w.store, coldobject.Prefix(0), failures[c]}, new(atomic.Int64), new(atomic.Bool)}
		w.succeed()
		w.restartOn(t, store)
		w.backUp("b")
		pass(testGrace)
		before := store.writes.Load()
		const intervals = 6
		for i := range intervals * int(testInterval/time.Second) {
			w.create(stream.Name(fmt.Sprint("v1/later", i)), "")
			pass(time.Second)
		}
		if got := store.writes.Load() - before; got > 2*intervals {
			t.Errorf("%d objects are written in %d intervals", got, intervals)
		}
		if n := w.group.Backups()[0]; n.To != 0 {
			t.Fatalf("the backup has not stalled: %+v", n)
		}
		store.readable.Store(true)
		pass(testGrace)
		if n := w.group.Backups()[0]; n.To == 0 || n.Missing != 0 {
			t.Errorf("once the objects are readable, the note is %+v", n)
		}
	})
}
