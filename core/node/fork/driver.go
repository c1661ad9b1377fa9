// Package fork creates and releases forks whose source may be in another group.
//
// A fork takes three commands: create in the fork's group, retain in the source's group, and
// activate in the fork's group. A fork in another bucket copies its source instead of activating.
// The fork's group stores the whole intention first, and every step can be repeated, so any node
// that leads the group can complete it. See core/node/DESIGN.md.
//
// The package does not know how commands are admitted or how bytes are read.
package fork

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/base/keyed"
	"ursula/core/base/lru"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// Proposer sends commands to a group's leader, and follows splits.
type Proposer interface {
	// Propose returns the command's own refusal in Result.Err.
	Propose(ctx context.Context, group uint32, c *stream.Command) (stream.Result, error)
	// Do is like Propose, but returns a refusal as its error.
	Do(ctx context.Context, group uint32, c *stream.Command) error
}

// Streams reads the sources of forks.
type Streams interface {
	store.Reader
	store.Seeker
	// Pages returns a reader of byte ranges.
	Pages() page.Reader
	// SkipMessages returns the position after count JSON messages from at on. It refuses a position
	// inside a message.
	SkipMessages(ctx context.Context, info *stream.Info, at, count uint64) (uint64, error)
}

// Memory accounts for data that is on its way into a group.
type Memory interface {
	// Await reserves bytes until Release, or returns cold.ErrOverBudget. For a large amount, it
	// waits briefly while memory is reclaimed.
	Await(ctx context.Context, bytes int64) error
	Release(bytes int64)
	// Scarce reports whether optional work should wait.
	Scarce() bool
}

// Options are the dependencies of a Driver. All are required.
type Options struct {
	Groups   *replica.Set
	Proposer Proposer
	Streams  Streams
	Memory   Memory
	// AwaitCheckpoint waits until the object store has all that a replica has applied. It returns
	// false if it gives up.
	AwaitCheckpoint func(ctx context.Context, g *replica.Group) bool
	// Activated is called with the expiry of a fork that has become visible. It must not block.
	Activated func(stream.Expiry)
	// Collect is called when cold objects may have become garbage. It must not block.
	Collect func()
	Logger  *slog.Logger
}

// Driver completes pending forks, for requests and in the background, and releases the references
// of deleted forks. Its methods may be called concurrently.
type Driver struct {
	o        Options
	pending  *agenda // groups that may have pending forks
	outboxes *drainer

	// driving lets one goroutine at a time drive a fork. Otherwise a slow one could retain the
	// source after the fork has been completed and deleted, and nobody would release that
	// reference.
	driving keyed.Mutex[stream.Name]
	// retaining orders the retain and the release of a reference, because a pending fork can be
	// cancelled at any time.
	retaining keyed.Mutex[string]
	// abandoned records, by reference, why recent forks were abandoned. Run may abandon a fork
	// before its request returns.
	abandoned *lru.Cache[string, reason]
}

// maxAbandoned limits Driver.abandoned. A request whose fork is no longer there reports an unknown
// outcome.
const maxAbandoned = 1024

type reason struct{ error }

// Memory implements lru.Sized.
func (reason) Memory() int { return 1 }

// NewDriver returns a driver. Its background work starts with Run.
func NewDriver(o Options) *Driver {
	d := &Driver{o: o, pending: newAgenda(), abandoned: lru.New[string, reason](maxAbandoned)}
	d.outboxes = &drainer{o: &d.o, release: d.release, due: newAgenda(), cursors: make(map[uint32]cursor)}
	return d
}

// A creation waits for a leader as long as any other write does, and asks at this interval.
const leaderTimeout, leaderPause = 10 * time.Second, 25 * time.Millisecond

// Complete drives a fork until it needs no more copying, for at most CopyTimeout and one turn. The
// fork's group may change its leader or split meanwhile.
func (d *Driver) Complete(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return d.complete(ctx, name, f, false)
}

// CompleteCreated is Complete for the caller whose command has just created the fork. On the
// group's leader, that commit takes the place of the first confirmation.
func (d *Driver) CompleteCreated(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return d.complete(ctx, name, f, true)
}

func (d *Driver) complete(ctx context.Context, name stream.Name, f *stream.Fork, justCreated bool) (stream.Result, error) {
	for began := time.Now(); time.Since(began) < CopyTimeout; justCreated = false {
		result, err := d.route(ctx, name, f, justCreated)
		electing := group.MissedLeader(err) && time.Since(began) < leaderTimeout && backoff.Sleep(ctx, leaderPause) == nil
		if !electing && !errors.Is(err, stream.ErrPending) {
			return result, err
		}
	}
	return stream.Result{}, errCopying
}

// Drive activates a pending fork, or abandons it if the source refuses. This is done by the leader
// of the fork's group, so that one process at a time drives it. Drive returns stream.ErrPending if
// a fork across buckets has more to copy.
//
// stream.ErrNotFound means that another driver or request has completed or removed the fork, so
// clients may have seen it. After any other refusal, a pending fork never becomes visible.
// stream.ErrTrimmed means that the source no longer has the bytes to inherit.
func (d *Driver) Drive(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return d.route(ctx, name, f, false)
}

// route drives a fork here, or asks the leader of its group to do so.
func (d *Driver) route(ctx context.Context, name stream.Name, f *stream.Fork, justCreated bool) (stream.Result, error) {
	return replica.Find(ctx, d.o.Groups, d.o.Groups.CurrentGroup(name), func(g *replica.Group) (stream.Result, error) {
		defer func() { justCreated = false }() // Find may wait before it tries again
		if g.Remote != nil {
			return replica.Answer(g.Remote.Drive(ctx, name, f))
		}
		if e, ok := g.Engine.(*forward.Engine); ok && !e.Leads() {
			return replica.Answer(e.Drive(ctx, name, f))
		}
		if err := d.driving.Lock(ctx, name); err != nil {
			return stream.Result{}, replica.Unavailable(fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err))
		}
		defer d.driving.Unlock(name)
		result, err := d.drive(ctx, g, name, f, justCreated)
		if errors.Is(err, stream.ErrPending) {
			d.pending.Mark(g.ID)
		} else if err != nil {
			d.pending.markLater(g.ID)
		}
		if why, ok := d.abandoned.Get(f.Ref); ok && errors.Is(err, stream.ErrNotFound) {
			err = why.error
		}
		return result, err
	})
}

func (d *Driver) drive(ctx context.Context, g *replica.Group, name stream.Name, f *stream.Fork, justCreated bool) (stream.Result, error) {
	granted, err := d.retain(ctx, g, name, f, justCreated)
	if err != nil {
		return granted, replica.Unavailable(err)
	}
	if granted.Err != nil {
		return stream.Result{}, d.abandon(ctx, g, name, f, granted.Err)
	}
	if f.Foreign(name) {
		if err := (copier{&d.o, d, g, name, f}).turn(ctx); err != nil {
			return stream.Result{}, err
		}
		return d.detach(ctx, g, name, f)
	}
	result, err := d.o.Proposer.Propose(ctx, g.ID, &stream.Command{Op: stream.OpActivate, Name: name, Ref: f.Ref})
	switch {
	case err != nil:
		return result, replica.Unavailable(err)
	case errors.Is(result.Err, stream.ErrNotFound):
		// The fork was abandoned or cancelled, or completed and deleted.
		return result, cmp.Or(replica.Unavailable(d.release(ctx, f)), stream.ErrNotFound)
	case result.Err != nil:
		return result, result.Err
	}
	d.o.Activated(result.Info.Expiry)
	return result, nil
}

var errSourceGone = fmt.Errorf("%w: the source of the fork is gone", stream.ErrTrimmed)

// abandon removes a pending fork, and returns cause. If the fork was no longer pending, cause says
// nothing about it: another leader may have completed it long before. abandon then returns
// stream.ErrNotFound.
func (d *Driver) abandon(ctx context.Context, g *replica.Group, name stream.Name, f *stream.Fork, cause error) error {
	result, err := replica.Answer(d.o.Proposer.Propose(ctx, g.ID, &stream.Command{Op: stream.OpAbandon, Name: name, Ref: f.Ref}))
	switch {
	case err != nil:
		return err
	case result.Info == nil:
		return stream.ErrNotFound
	case errors.Is(cause, stream.ErrNotFound):
		cause = errSourceGone
	}
	d.abandoned.Add(f.Ref, reason{cause})
	return cause
}

// retain asks the source for a reference. A fork that is no longer pending has its reference, or
// has released it.
func (d *Driver) retain(ctx context.Context, g *replica.Group, name stream.Name, f *stream.Fork, justCreated bool) (stream.Result, error) {
	if err := d.retaining.Lock(ctx, f.Ref); err != nil {
		return stream.Result{}, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
	}
	defer d.retaining.Unlock(f.Ref)
	first, pending, moved := findPending(g, name, f)
	// A replica that lags does not know the fork, or does not know that it is gone. The commit of
	// the creation is as recent as a confirmation, but counts only if this leader has applied it.
	if !justCreated || !pending || !g.Engine.Leads() {
		if err := g.Confirm(ctx); err != nil {
			return stream.Result{}, err
		}
		first, pending, moved = findPending(g, name, f)
	}
	if !pending {
		return stream.Result{}, moved
	}
	return d.o.Proposer.Propose(ctx, d.o.Groups.GroupOf(f.Source), &stream.Command{
		Op: stream.OpRetain, Name: f.Source, ID: f.SourceID, Position: f.At, Ref: f.Ref, First: first,
	})
}

// findPending reports whether a replica has a fork as pending, and where the fork's data begins.
func findPending(g *replica.Group, name stream.Name, f *stream.Fork) (first stream.Mark, pending bool, moved error) {
	g.View(func(m *stream.Machine) {
		found := m.PendingFork(name)
		moved = m.CheckName(name)
		if pending = moved == nil && found != nil && found.Ref == f.Ref; pending {
			first = m.First(name) // a pending fork is cached
		}
	})
	return first, pending, moved
}

// detach ends a copy. It releases the old source itself, so that the owner is free when the fork's
// creator gets its response, and because a late driver may have retained it again.
func (d *Driver) detach(ctx context.Context, g *replica.Group, name stream.Name, f *stream.Fork) (stream.Result, error) {
	result, err := replica.Answer(d.o.Proposer.Propose(ctx, g.ID, &stream.Command{Op: stream.OpDetach, Name: name, Ref: f.Ref}))
	if err != nil && !errors.Is(err, stream.ErrNotFound) {
		return result, err
	}
	_ = d.release(ctx, f) // the outbox has it, too
	if err == nil {
		d.o.Activated(result.Info.Expiry)
	}
	return result, err
}

// release returns a fork's reference to its source. It is idempotent.
func (d *Driver) release(ctx context.Context, f *stream.Fork) error {
	if err := d.retaining.Lock(ctx, f.Ref); err != nil {
		return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
	}
	defer d.retaining.Unlock(f.Ref)
	source := d.o.Groups.GroupOf(f.Source)
	err := d.o.Proposer.Do(ctx, source, &stream.Command{Op: stream.OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref})
	if err == nil {
		d.Removed(source)
	}
	return err
}

// Wake makes Run examine a group. It does not block.
func (d *Driver) Wake(group uint32) {
	d.pending.Mark(group)
	d.outboxes.due.Mark(group)
}

// Removed is called when a stream of a group may be gone, leaving a fork's reference to release or
// garbage objects. It does not block.
func (d *Driver) Removed(group uint32) {
	d.outboxes.due.Mark(group)
	d.o.Collect()
}

// Backlogged reports whether a full batch of a group's releases is waiting for its first attempt.
// Background work that removes streams should then pause, or the outbox would grow without a bound.
// Releases that wait for an unavailable group do not count.
func (d *Driver) Backlogged(g *replica.Group) (full bool) {
	seen := d.outboxes.seen[g.ID].Load()
	g.View(func(m *stream.Machine) { full = len(m.ReleasesAfter(seen, releaseAtOnce)) == releaseAtOnce })
	return full
}

// Applied is called after a replica has applied an entry. References are released at once. A
// pending fork is examined a little later, because the request that created it normally completes
// it.
func (d *Driver) Applied(g *replica.Group) {
	if !g.Leads() || !g.IsOpen() {
		return
	}
	var hasPending, hasReleases bool
	g.View(func(m *stream.Machine) { hasPending, hasReleases = m.HasPendingForks(), m.HasReleases() })
	if hasReleases {
		d.outboxes.due.Mark(g.ID)
	}
	if hasPending {
		d.pending.markLater(g.ID)
	}
}

// Run completes interrupted forks and empties the outboxes of the groups that this node leads,
// until ctx ends. Neither job waits for the other.
func (d *Driver) Run(ctx context.Context) {
	for _, g := range d.o.Groups.All() { // a crash may have left work in any of them
		d.Wake(g.ID)
	}
	var draining sync.WaitGroup
	defer draining.Wait()
	draining.Go(func() { d.outboxes.run(ctx) })
	d.pending.serve(ctx, func(id uint32) {
		if err := d.resumeAll(ctx, id); err != nil && ctx.Err() == nil {
			d.o.Logger.Warn("cannot complete forks yet", "group", id, "error", err)
			d.pending.markLater(id)
		}
	})
}

const (
	// resumeAtOnce limits the pending forks that Run drives concurrently, so that they share
	// commits.
	resumeAtOnce = 64
	// copySlice is the time after which a round begins no further turn of a copy.
	copySlice = 100 * time.Millisecond
)

// resumeAll makes one round over the pending forks of a group.
func (d *Driver) resumeAll(ctx context.Context, id uint32) error {
	g := d.o.Groups.Get(id)
	if g == nil || !g.Engine.Leads() {
		return nil // it is woken again when it opens, and when it begins to lead
	}
	var pending map[stream.Name]*stream.Fork
	g.View(func(m *stream.Machine) { pending = m.PendingForks() })
	// A source's group that fails is not asked again in this round, since each attempt may wait for
	// a timeout.
	var failed sync.Map
	var all errgroup.Group
	all.SetLimit(resumeAtOnce)
	copies := make(map[string][]stream.Name) // by bucket
	for name, f := range pending {
		if f.Foreign(name) {
			copies[name.Bucket()] = append(copies[name.Bucket()], name)
			continue
		}
		all.Go(func() error {
			source := d.o.Groups.GroupOf(f.Source)
			if _, skip := failed.Load(source); skip || !g.Engine.Leads() {
				return nil
			}
			_, err := d.resume(ctx, name, f)
			if err != nil {
				failed.Store(source, nil)
			}
			return err
		})
	}
	return errors.Join(all.Wait(), d.copySome(ctx, id, slices.Collect(maps.Values(copies)), pending))
}

// copySome gives turns to the forks that copy their source, which are listed by bucket. It stops
// after copySlice or an unfinished copy, so that long copies do not delay other work. It draws a
// bucket first, so that a tenant with many forks gets no more turns than others.
func (d *Driver) copySome(ctx context.Context, group uint32, copies [][]stream.Name, pending map[stream.Name]*stream.Fork) error {
	for began := time.Now(); len(copies) > 0; {
		if time.Since(began) >= copySlice {
			d.pending.Mark(group)
			break
		}
		bucket := rand.IntN(len(copies))
		names := copies[bucket]
		i, last := rand.IntN(len(names)), len(names)-1
		if done, err := d.resume(ctx, names[i], pending[names[i]]); !done {
			return err
		}
		names[i], copies[bucket] = names[last], names[:last]
		if last == 0 {
			copies = slices.Delete(copies, bucket, bucket+1)
		}
	}
	return nil
}

// resume drives a pending fork, and reports whether it is done with it. It returns only errors
// after which the fork is still pending; an unfinished copy wakes the group again.
func (d *Driver) resume(ctx context.Context, name stream.Name, f *stream.Fork) (done bool, err error) {
	switch _, err := d.Drive(ctx, name, f); {
	case errors.Is(err, store.ErrUnavailable):
		return false, err
	case errors.Is(err, stream.ErrPending):
		return false, nil
	case err != nil:
		d.o.Logger.Info("interrupted fork was taken back", "stream", name, "error", err)
	}
	return true, nil
}
