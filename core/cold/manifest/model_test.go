package manifest_test

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/integration/lib/testtier"
)

// TestLeadersThatAllBelieve lets leaders of several terms and epochs replace one root over
// an object store that loses requests, loses answers and delivers late. Each leader may be paused
// whenever it turns to the object store.
func TestLeadersThatAllBelieve(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	fenced, late := 0, 0
	for seed := range uint64(1000) {
		w := &world{T: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), objects: openStore(t)}
		w.run(
			&leader{epoch: 1, term: 1, applied: 100}, &leader{epoch: 1, term: 2, applied: 200},
			&leader{epoch: 1, term: 3, applied: 300}, &leader{epoch: 2, term: 1, applied: 10},
			&leader{epoch: 2, term: 2, applied: 20},
		)
		if t.Failed() {
			return
		}
		fenced, late = fenced+w.fenced, late+w.arrived
	}
	if fenced < 1000 || late < 1000 {
		t.Errorf("only %d leaders were fenced and %d requests were late", fenced, late)
	}
}

// world is an object store that leaders share, and what must be true of the root in it.
type world struct {
	*testing.T
	seed            uint64
	rng             *rand.Rand
	objects         objstore.Conditional
	reliable        bool
	late            []func() (objstore.Version, error)
	root            manifest.Root // the newest one seen
	fenced, arrived int
}

func (w *world) fail(what string, about any) {
	w.Errorf("seed %d: %s: %+v", w.seed, what, about)
}

// run lets a random leader go on to its next use of the object store, until all are through.
func (w *world) run(leaders ...*leader) {
	var running []func() (struct{}, bool)
	for i, l := range leaders {
		next, stop := iter.Pull(func(yield func(struct{}) bool) {
			l.world, l.pause = w, func() { yield(struct{}{}) }
			for range w.rng.IntN(30*i + 1) {
				l.pause()
			}
			l.lead()
		})
		defer stop()
		running = append(running, next)
	}
	for len(running) > 0 {
		i := w.rng.IntN(len(running))
		if _, more := running[i](); !more {
			running = append(running[:i], running[i+1:]...)
		}
		w.deliver(w.rng.IntN(10) == 0)
	}
	for len(w.late) > 0 {
		w.deliver(true)
	}
	w.finish(leaders[len(leaders)-1])
}

// finish checks that the highest leader can still write when all is well again.
func (w *world) finish(last *leader) {
	w.reliable, last.pause = true, func() {}
	if _, err := last.writer.Claim(w.Context(), last.term); err != nil {
		w.fail("the last leader cannot claim", err)
	}
	last.write()
	if w.root.Applied != last.applied {
		w.fail("the last leader's root is not there", w.root)
	}
}

// deliver lets a late request arrive.
func (w *world) deliver(now bool) {
	if !now || len(w.late) == 0 {
		return
	}
	i := w.rng.IntN(len(w.late))
	request := w.late[i]
	w.late = append(w.late[:i], w.late[i+1:]...)
	w.arrived++
	_, _ = request()
}

// validate compares a root that was just written with the one before it.
func (w *world) validate() {
	now, err := manifest.ReadRoot(w.Context(), w.objects, 3)
	if err != nil {
		w.fail("the root cannot be read", err)
		return
	}
	index := cmp.Or(cmp.Compare(now.Epoch, w.root.Epoch), cmp.Compare(now.Applied, w.root.Applied))
	if rank(now, w.root.Epoch, w.root.Term) < 0 || index < 0 {
		w.fail("the root went back", []manifest.Root{w.root, *now})
	}
	w.root = *now
}

// rank compares a root with a leader.
func rank(r *manifest.Root, epoch, term uint64) int {
	return cmp.Or(cmp.Compare(r.Epoch, epoch), cmp.Compare(r.Term, term))
}

// leader claims the root and writes a series of cuts, each with a later log index.
type leader struct {
	*world
	epoch, term, applied uint64
	writer               *manifest.Writer
	pause                func()
	stopped              bool
}

func (l *leader) lead() {
	id := store
	id.Epoch = l.epoch
	l.writer = manifest.NewWriter(faulty{l.objects, l}, id, 3)
	for claimed := false; !claimed && !l.stopped && !l.Failed(); {
		_, err := l.writer.Claim(l.Context(), l.term)
		claimed = err == nil
		l.validateResult(err)
	}
	for range 8 {
		l.write()
	}
}

func (l *leader) write() {
	l.applied++
	err := l.writer.Write(l.Context(), manifest.Root{Applied: l.applied})
	l.validateResult(err)
	if err == nil && rank(&l.root, l.epoch, l.term) <= 0 && l.root.Applied != l.applied {
		l.fail("the root was written and is not there", l.root)
	}
}

// validateResult checks that leaders are fenced by higher ones only, and for good.
func (l *leader) validateResult(err error) {
	fenced := errors.Is(err, manifest.ErrFenced)
	switch {
	case l.stopped && !fenced:
		l.fail("a fenced leader was told", err)
	case fenced && rank(&l.root, l.epoch, l.term) <= 0:
		l.fail("a leader was fenced by none", l.root)
	case err == nil && rank(&l.root, l.epoch, l.term) < 0:
		l.fail("success without a root", l.root)
	case err != nil && !fenced && !errors.Is(err, objstore.ErrUnavailable):
		l.fail("another error", err)
	case fenced && !l.stopped:
		l.stopped = true
		l.world.fenced++
	}
}

// faulty is the object store as a leader sees it.
type faulty struct {
	objstore.Conditional
	*leader
}

func (f faulty) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	f.pause()
	if !f.reliable && f.rng.IntN(10) == 0 {
		return nil, "", objstore.ErrUnavailable
	}
	return f.Conditional.Read(ctx, key, limit)
}

func (f faulty) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return f.write(func() (objstore.Version, error) { return f.Conditional.Create(ctx, key, parts...) })
}

func (f faulty) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	return f.write(func() (objstore.Version, error) { return f.Conditional.Replace(ctx, key, old, parts...) })
}

func (f faulty) write(send func() (objstore.Version, error)) (objstore.Version, error) {
	f.pause()
	if f.stopped {
		f.fail("a fenced leader writes", f.term)
	}
	request := func() (objstore.Version, error) {
		version, err := send()
		if err == nil {
			f.validate()
		}
		return version, err
	}
	fault := f.rng.IntN(10)
	switch {
	case f.reliable || fault > 3:
		return request()
	case fault == 0: // the adapter loses an answer and tries again
		_, _ = request()
		return request()
	case fault == 1: // the answer is lost
		_, _ = request()
	case fault == 2: // the request is late
		f.late = append(f.late, request)
	}
	return "", objstore.ErrUnavailable
}
