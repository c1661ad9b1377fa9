package cold_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// distant is an object store behind a bad network: calls take up to a minute on either way, and
// some answers are lost after the object store has acted.
type distant struct {
	objstore.Conditional
	mu     sync.Mutex
	random *rand.Rand
	worst  time.Duration
}

func (d *distant) draw(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.random.IntN(n)
}

func (d *distant) travel() { time.Sleep(time.Duration(d.draw(int(d.worst)))) }

// answer is what becomes of an outcome on its way back.
func (d *distant) answer(err error) error {
	d.travel()
	if d.draw(8) == 0 {
		return fmt.Errorf("%w: the answer was lost", objstore.ErrUnavailable)
	}
	return err
}

// Put implements objstore.Store. The call goes on when its caller has left.
func (d *distant) Put(_ context.Context, key string, parts ...[]byte) error {
	d.travel()
	return d.answer(d.Conditional.Put(context.Background(), key, parts...))
}

// Delete implements objstore.Store.
func (d *distant) Delete(_ context.Context, key string) error {
	d.travel()
	return d.answer(d.Conditional.Delete(context.Background(), key))
}

// Create implements objstore.Conditional.
func (d *distant) Create(_ context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	d.travel()
	v, err := d.Conditional.Create(context.Background(), key, parts...)
	return v, d.answer(err)
}

// Replace implements objstore.Conditional.
func (d *distant) Replace(_ context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	d.travel()
	v, err := d.Conditional.Replace(context.Background(), key, old, parts...)
	return v, d.answer(err)
}

// deposed returns what a leader is that does not know yet that another one leads: it has the
// state of now, believes in its term, and none of its proposals is committed.
func (g *machineGroup) deposed(t tester) *machineGroup {
	t.Helper()
	budget, err := cold.NewBudget(testWatermarks)
	if err != nil {
		t.Fatal(err)
	}
	old := newMachineGroup(budget)
	g.view(func(m *stream.Machine) {
		var b bytes.Buffer
		if _, err := m.Freeze().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		old.machine, err = stream.ReadSnapshot(&b)
		if err != nil {
			t.Fatal(err)
		}
		old.term, old.newest, old.applied, old.serial = g.term, g.newest, g.applied, g.serial
	})
	old.commit = func(*stream.Command) (bool, error) { return false, errPerhaps }
	return old
}

// checkNeeded wants everything in the object store that the state or the root needs.
func (w *world) checkNeeded(t tester) {
	t.Helper()
	var objects []uint64
	w.group.view(func(m *stream.Machine) { objects = m.Objects() })
	for _, object := range objects {
		if _, err := w.store.Stat(t.Context(), coldobject.ID{Group: w.group.id, Object: object}.Key()); err != nil {
			t.Fatalf("the state needs %x: %v", object, err)
		}
	}
	w.read(t, w.rebuilt(t, w.group), func(span) {})
}

// Former leaders that believe that they lead go on with flushes, checkpoints and deletions,
// over a network that is slow and loses answers. Nothing that is needed is ever deleted, no
// root goes back, and in the end nothing is left that nobody needs.
func TestSeedsOfTwoLeaders(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 125, func(t *testing.T, seed uint64) {
		w := newWorld(t)
		defer func() { w.stop() }()
		random := rand.New(rand.NewPCG(seed, 2))
		var last manifest.Root
		for i := range 12 {
			for range random.IntN(8) {
				w.change(random)
			}
			if random.IntN(3) == 0 {
				w.backUp(fmt.Sprint("b", i))
			}
			time.Sleep(time.Duration(random.IntN(60)) * time.Second)
			w.stop() // its place is taken by the former leader: no two have one term
			old := w.group.deposed(t)
			stop := w.believe(t, old, random)
			w.group.succeed(true)
			w.restart(t)
			for range random.IntN(6) {
				w.change(random)
				time.Sleep(time.Duration(random.IntN(60)) * time.Second)
			}
			stop()
			synctest.Wait()
			w.checkNeeded(t)
			w.checkBackups(t, false)
			root, err := manifest.ReadRoot(t.Context(), w.store, w.group.id)
			if err != nil || root.Term < last.Term || root.Applied < last.Applied {
				t.Fatalf("seed %d: a root of term %d, index %d after %d, %d: %v", seed, root.Term, root.Applied, last.Term, last.Applied, err)
			}
			last = *root
		}
		w.group.succeed(true)
		w.flusher.Retry()
		w.create("v1/last", "x")
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		w.checkBackups(t, true)
		w.dropBackups()
		time.Sleep(3 * time.Hour)
		synctest.Wait()
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
		if w.outdated != nil || t.Failed() {
			t.Fatalf("seed %d: %v", seed, w.outdated)
		}
	})
}

// change changes a stream.
func (w *world) change(random *rand.Rand) {
	name := stream.Name("v1/" + string(rune('a'+random.IntN(4))))
	switch random.IntN(5) {
	case 0:
		w.delete(name)
	case 1:
		w.create(name, "begin")
	default:
		w.append(name, record(random.IntN(100), 1+random.IntN(30_000)))
	}
}

// believe lets a deposed leader go on, until the returned function is called or it learns that
// it was fenced.
func (w *world) believe(t tester, old *machineGroup, random *rand.Rand) (stop func()) {
	far := &distant{Conditional: w.store, random: rand.New(rand.NewPCG(random.Uint64(), 0)), worst: 30 * time.Second}
	f := cold.NewFlusher(cold.Options{
		Store: far, Reader: cold.NewReader(far, 0), Budget: old.budget, ObjectBytes: 10_000,
		Manifest: &cold.Manifest{Interval: testInterval, Grace: testGrace, Outdated: func(error) {}},
	})
	f.Claimed(far, testStore)
	f.Add(old)
	n := node{flusher: f}
	return n.run(t)
}
