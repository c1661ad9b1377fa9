package cold_test

import (
	"context"
	"errors"
	"iter"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

var errEnded = errors.New("the process has ended")

// steps are those that a process takes before it ends: calls to the store, and proposals.
type steps struct{ left atomic.Int64 }

// take takes a step, and returns an error if the process has ended before.
func (s *steps) take() error {
	if s.left.Add(-1) < 0 {
		return errEnded
	}
	return nil
}

// mortal is the store as such a process sees it.
type mortal struct {
	of    objstore.Conditional
	steps *steps
}

func (m mortal) Put(ctx context.Context, key string, parts ...[]byte) error {
	if err := m.steps.take(); err != nil {
		return err
	}
	return m.of.Put(ctx, key, parts...)
}

func (m mortal) Delete(ctx context.Context, key string) error {
	if err := m.steps.take(); err != nil {
		return err
	}
	return m.of.Delete(ctx, key)
}

func (m mortal) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	if err := m.steps.take(); err != nil {
		return "", err
	}
	return m.of.Create(ctx, key, parts...)
}

func (m mortal) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	if err := m.steps.take(); err != nil {
		return "", err
	}
	return m.of.Replace(ctx, key, old, parts...)
}

// What only reads is no step: an end before it is one after the step before.

func (m mortal) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	return m.of.Get(ctx, key, dst, offset)
}

func (m mortal) Stat(ctx context.Context, key string) (objstore.Object, error) {
	return m.of.Stat(ctx, key)
}

func (m mortal) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return m.of.List(ctx, prefix)
}

func (m mortal) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	return m.of.Read(ctx, key, limit)
}

func (m mortal) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, time.Duration, error) {
	return m.of.ReadAged(ctx, key, limit)
}

// live lets a flusher work that ends after some steps.
func (w *world) live(t tester, s *steps) {
	b := mortal{w.store, s}
	w.flusher = cold.NewFlusher(cold.Options{
		Store:       b,
		Reader:      cold.NewReader(b, 0),
		Budget:      w.budget,
		ObjectBytes: 10_000,
		ScanEvery:   3 * testGrace,
		Compress:    always,
		Manifest:    &cold.Manifest{Interval: testInterval, Grace: testGrace, Outdated: func(err error) { w.outdated = err }},
	})
	w.flusher.Claimed(b, testStore)
	w.group.recommit(func(*stream.Command) (bool, error) {
		err := s.take()
		return err == nil, err
	})
	w.flusher.Add(w.group)
	n := node{flusher: w.flusher}
	w.stop = n.run(t)
}

// history has flushes, checkpoints, compactions, snapshots and retention, two backups, and
// deletions of everything.
func (w *world) history() {
	for i := range 30 {
		w.create("v1/a", "begin")
		w.append("v1/a", record(i, 100+i%10*1500))
		w.create("v1/b", "begin")
		w.append("v1/b", record(i, 300))
		switch i {
		case 5, 20:
			w.backUp([]string{"first", "second"}[i/20])
		case 8, 9, 18:
			w.cut("v1/b")
		case 12:
			w.delete("v1/a")
		case 25:
			w.dropBackups()
		}
		time.Sleep(testInterval + 1)
	}
	w.backUp("last")
	time.Sleep(5 * testGrace)
	synctest.Wait()
}

// TestEndAfterEveryStep ends the process of the leader after each change of the store and
// each proposal of a long history. The next leader has everything, makes or deletes the backups
// that were asked for, and leaves nothing that nobody needs.
func TestEndAfterEveryStep(t *testing.T) {
	testtier.Slow(t)
	all := endAfter(t, math.MaxInt64)
	if all < 100 {
		t.Fatalf("the history has %d steps", all)
	}
	t.Logf("%d steps", all)
	for n := int64(0); n < all; n += int64(testtier.Stride()) {
		endAfter(t, n)
	}
}

// endAfter returns how many steps were taken.
func endAfter(t *testing.T, n int64) (taken int64) {
	synctest.Test(t, func(t *testing.T) {
		w, s := newWorld(t), new(steps)
		defer func() { w.stop() }()
		w.stop()
		s.left.Store(n)
		w.live(t, s)
		w.history()
		taken = n - s.left.Load()
		if stats := w.flusher.Stats(); n == math.MaxInt64 && (stats.Compactions == 0 || stats.Deleted == 0) {
			t.Fatalf("nothing was compacted or deleted: %+v", stats)
		}
		w.stop()
		w.group.succeed(true)
		s.left.Store(math.MaxInt64)
		w.live(t, s)
		w.create("v1/last", "x")
		time.Sleep(5 * testGrace)
		synctest.Wait()
		w.checkPublished(t)
		if got := w.checkBackups(t, true); len(got) != 1 {
			t.Errorf("%d backups", len(got))
		}
		w.dropBackups()
		time.Sleep(15 * testGrace)
		synctest.Wait()
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
		if w.outdated != nil || t.Failed() {
			t.Fatalf("after step %d: %v", n, w.outdated)
		}
	})
	return taken
}
