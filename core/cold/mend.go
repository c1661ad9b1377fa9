package cold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// This file has the Flusher's steps of a repair. Package repair/leader decides which to take.

// ErrNotLeader says that this node does not lead a group.
var ErrNotLeader = errors.New("this node does not lead the group")

var errPaused = errors.New("the group cannot write to the store now; see the log of its leader")

// Leader returns the replica of a group, after confirming that this node leads it.
func (f *Flusher) Leader(ctx context.Context, group uint32) (Group, error) {
	for _, g := range f.replicas.known() {
		if g.ID() == group && g.Leads() {
			return g, g.Confirm(ctx)
		}
	}
	return nil, ErrNotLeader
}

// request has Run start a job, and waits for it. A job that has started goes on if ctx ends, since
// a canceled proposal would pause its group.
func (f *Flusher) request(ctx context.Context, job func(context.Context) error) error {
	done := make(chan error, 1)
	select {
	case f.requests <- func(running context.Context) { done <- job(running) }:
		f.Kick()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (f *Flusher) startRequests(ctx context.Context) {
	for len(f.requests) > 0 {
		job := <-f.requests
		f.jobs.start(func() { job(ctx) })
	}
}

// requestAsLeader is like request, for a job of a group that this node leads.
func (f *Flusher) requestAsLeader(ctx context.Context, group uint32, job func(context.Context, *replica) error) error {
	return f.request(ctx, func(ctx context.Context) error {
		for _, r := range f.replicas.all {
			if r.ID() == group && r.Leads() {
				return job(ctx, r)
			}
		}
		return ErrNotLeader
	})
}

// Move has the bytes of flushed ranges that go to a new object.
type Move struct {
	Ranges    []coldobject.Range
	Divisions []stream.Division // divisions that make Ranges whole flushed ranges
	Sources   []uint64          // the objects that have the ranges now
}

// Move stores ranges in a new object and commits it, as a compaction does. The state ignores the
// ranges that have changed meanwhile, so the caller must look at it again. After an error the
// outcome is unknown, and m may still be in use.
func (f *Flusher) Move(ctx context.Context, group uint32, m Move) error {
	return f.requestAsLeader(ctx, group, func(ctx context.Context, r *replica) error { return f.compactor.move(ctx, r, m) })
}

func (c *compactor) move(ctx context.Context, r *replica, m Move) error {
	if c.movable != nil && c.movable(r.ID()) < len(m.Ranges) {
		return errNoDiskSpace
	}
	if err := r.beginStoring(ctx); err != nil {
		return err
	}
	defer r.endStoring()
	if !c.mayBegin(r, time.Now()) {
		return errPaused
	}
	id := coldobject.ID{Group: r.ID(), Object: c.nextObject(r, m.Sources)}
	if !c.mayStore(r) { // the number may be of a term whose root is not claimed
		return errPaused
	}
	var object *coldobject.Object
	var command stream.Flush
	err := r.jobs.call(func() (err error) {
		object, command, err = c.uploads.pack(ctx, id, m.Ranges)
		return err
	})
	if err == nil {
		err = c.uploads.put(ctx, r, id.Key(), object)
	}
	if err != nil {
		return err
	}
	command.Divisions = m.Divisions
	c.keepMoved(r, m.Sources)
	defer c.beginMovedGrace(r, m.Sources)
	return c.uploads.commit(ctx, r, command)
}

// Recovered tells this node that an object has been put back. Its caches forget the object, and
// compaction no longer skips it.
func (f *Flusher) Recovered(ctx context.Context, key string) error {
	objstore.Forget(f.options.Store, key)
	id, ok := coldobject.ParseKey(key)
	if !ok {
		return nil
	}
	f.options.Reader.forget(id)
	return f.request(ctx, func(context.Context) error {
		for _, r := range f.replicas.all {
			if e, object := &r.compaction.erasureScan, id.In(r.ID()); e.marks.Unreadable[object] {
				delete(e.marks.Unreadable, object)
				// The object has yet to be searched for deleted bytes.
				e.failed, e.clean = append(e.failed, object), false
				r.compaction.planned = 0
			}
		}
		return nil
	})
}

const (
	renewPoll = 20 * time.Millisecond
	// renewPatience is how long a step of Renew may wait while the group has no checkpoint or
	// gate check under way. A split's parent waits for a heartbeat.
	renewPatience = 30 * time.Second
)

// Renew makes the store describe a group as it is now, and updates the group's hold. It claims the
// root again, since an idle group never notices that its root is gone, and waits for a checkpoint
// and a gate check. If rewrite is set, the checkpoint needs no earlier table or metadata object.
// Without a manifest Renew does nothing.
func (f *Flusher) Renew(ctx context.Context, group uint32, rewrite bool) error {
	if f.publisher == nil {
		return nil
	}
	f.Retry()
	return f.requestAsLeader(ctx, group, func(running context.Context, r *replica) error {
		running, cancel := context.WithCancel(running)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		w := renewal{replica: r, term: r.Term(), rewrite: rewrite}
		if err := w.await(running, "claiming the root", w.dropClaim); err != nil {
			return err
		}
		if err := w.await(running, "writing a checkpoint", w.checkpointed); err != nil {
			return err
		}
		before := r.gateCheck.begun
		r.gateCheck.wanted = true
		return w.await(running, "checking the store", func() bool { return r.gateCheck.ended > before })
	})
}

// renewal is one call of Renew.
type renewal struct {
	*replica
	term    uint64
	rewrite bool

	claim  *published // claim under which a checkpoint was requested
	before int        // the claim's checkpoint count at the time of the request
}

// await returns once step reports true.
func (w *renewal) await(ctx context.Context, what string, step func() bool) error {
	defer w.jobs.kick()
	w.jobs.kick()
	for idle := time.Duration(0); !step(); {
		if w.Term() != w.term {
			return ErrNotLeader
		}
		if w.publishing == nil && !w.gateCheck.running {
			idle += renewPoll
		}
		if idle > renewPatience {
			return fmt.Errorf("%s: %w", what, cmp.Or(w.gateCheck.err, errPaused))
		}
		if err := w.jobs.call(func() error { return backoff.Sleep(ctx, renewPoll) }); err != nil {
			return err
		}
	}
	return nil
}

func (w *renewal) dropClaim() bool {
	if w.publishing != nil {
		return false
	}
	w.published, w.lastClaim = nil, cmp.Or(w.published, w.lastClaim)
	return true
}

// checkpointed asks each new claim for a checkpoint, and reports whether one is written.
func (w *renewal) checkpointed() bool {
	p := w.published
	if p == nil {
		return false
	}
	if p == w.claim {
		return p.doneFull > w.before || !w.rewrite && p.done > w.before
	}
	if w.publishing != nil {
		return false
	}
	w.claim, w.before = p, p.begun
	p.due, p.periodic = time.Now(), false
	if w.rewrite {
		w.dropTables()
		p.metadata = unknownVersion
	}
	w.jobs.kick()
	return false
}
