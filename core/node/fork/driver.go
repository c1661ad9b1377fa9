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
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/base/feature"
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
	o         Options
	dirty     *dirty.Set[uint32]            // groups that may have work left
	scheduled [stream.MaxGroups]atomic.Bool // by group: wakeLater has started a timer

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
	return &Driver{o: o, dirty: dirty.NewSet[uint32](), abandoned: lru.New[string, reason](maxAbandoned)}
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
			d.Wake(g.ID)
		} else if err != nil {
			d.wakeLater(g.ID)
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
	if f.Foreign(name) && max(g.FeatureVersion(), d.o.Groups.FeatureVersion()) >= feature.Index {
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
		found := m.PendingForks()[name]
		first, moved = m.First(name), m.CheckName(name)
		pending = moved == nil && found != nil && found.Ref == f.Ref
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
func (d *Driver) Wake(group uint32) { d.dirty.Mark(group) }

// Removed is called when a stream of a group may be gone, leaving a fork's reference to release or
// garbage objects. It does not block.
func (d *Driver) Removed(group uint32) {
	d.Wake(group)
	d.o.Collect()
}

// Applied is called after a replica has applied an entry. References are released at once. A
// pending fork is examined a little later, because the request that created it normally completes
// it.
func (d *Driver) Applied(g *replica.Group) {
	if !g.Leads() || !g.IsOpen() {
		return
	}
	var unsettled, hasReleases bool
	g.View(func(m *stream.Machine) { unsettled, hasReleases = m.Unsettled(), m.HasReleases() })
	switch {
	case hasReleases:
		d.Wake(g.ID)
	case unsettled:
		d.wakeLater(g.ID)
	}
}

// retryPause keeps a lasting failure from being retried in a busy loop.
const retryPause = time.Second

func (d *Driver) wakeLater(group uint32) {
	if !d.scheduled[group].Swap(true) {
		time.AfterFunc(retryPause, func() {
			d.scheduled[group].Store(false)
			d.Wake(group)
		})
	}
}

// Run completes interrupted forks and empties the outboxes of the groups that this node leads,
// until ctx ends.
func (d *Driver) Run(ctx context.Context) {
	for _, g := range d.o.Groups.All() { // a crash may have left work in any of them
		d.Wake(g.ID)
	}
	for {
		var again <-chan time.Time
		for id := range d.dirty.Take() {
			if err := d.reconcile(ctx, id); err != nil && ctx.Err() == nil {
				d.o.Logger.Warn("cannot complete forks yet", "group", id, "error", err)
				d.dirty.Add(id)
				again = time.After(retryPause)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-d.dirty.Kicked():
		case <-again:
		}
	}
}

func (d *Driver) reconcile(ctx context.Context, id uint32) error {
	g := d.o.Groups.Get(id)
	if g == nil || !g.Engine.Leads() {
		return nil // it is woken again when it opens, and when it begins to lead
	}
	var pending map[stream.Name]*stream.Fork
	var releases map[uint64]*stream.Fork
	g.View(func(m *stream.Machine) {
		if m.Unsettled() {
			pending, releases = m.PendingForks(), m.Releases()
		}
	})
	// A group that fails is not asked again in this round, since each attempt may wait for a
	// timeout.
	failed := make(map[uint32]error)
	try := func(f *stream.Fork, step func() error) {
		if source := d.o.Groups.GroupOf(f.Source); failed[source] == nil && g.Engine.Leads() {
			failed[source] = step()
		}
	}
	for outbox, f := range releases {
		try(f, func() error {
			if err := d.release(ctx, f); err != nil {
				return err
			}
			return d.o.Proposer.Do(ctx, id, &stream.Command{Op: stream.OpSettle, Outbox: outbox})
		})
	}
	copies := make(map[string][]stream.Name) // by bucket
	for name, f := range pending {
		if f.Foreign(name) {
			copies[name.Bucket()] = append(copies[name.Bucket()], name)
		} else {
			try(f, func() error { return d.resume(ctx, name, f) })
		}
	}
	return errors.Join(append(slices.Collect(maps.Values(failed)), d.copyOne(ctx, id, copies, pending))...)
}

// copyOne gives a turn to one of the forks that copy their source, so that long copies do not delay
// other work. It draws a bucket first, so that a tenant with many forks gets no more turns than
// others.
func (d *Driver) copyOne(ctx context.Context, group uint32, copies map[string][]stream.Name, pending map[stream.Name]*stream.Fork) error {
	if len(copies) == 0 {
		return nil
	}
	names := slices.Collect(maps.Values(copies))[rand.IntN(len(copies))]
	name := names[rand.IntN(len(names))]
	err := d.resume(ctx, name, pending[name])
	if err == nil && (len(copies) > 1 || len(names) > 1) {
		d.Wake(group)
	}
	return err
}

// resume drives a pending fork. It returns only errors after which the fork is still pending; an
// unfinished copy wakes the group again.
func (d *Driver) resume(ctx context.Context, name stream.Name, f *stream.Fork) error {
	switch _, err := d.Drive(ctx, name, f); {
	case errors.Is(err, store.ErrUnavailable):
		return err
	case err != nil && !errors.Is(err, stream.ErrPending):
		d.o.Logger.Info("interrupted fork was taken back", "stream", name, "error", err)
	}
	return nil
}
