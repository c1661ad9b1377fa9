package fork

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/stream"
)

const (
	// releaseAtOnce is the size of a batch. Its commands are proposed concurrently, so that they
	// share commits.
	releaseAtOnce = 1024
	// forwardAtOnce is about how many of them go to other nodes at a time. A peer takes 512 calls
	// of a kind, and the writes of clients need the rest.
	forwardAtOnce = 256
	// batchWait is how long one batch may delay the next. What is left of it continues in the
	// background, until its proposals time out.
	batchWait = time.Second
)

// drainer empties the outboxes of the groups that this node leads, which take turns with one batch
// each.
//
// It passes over an outbox with a cursor, and skips the entries whose source's group is slow or has
// just failed. So these neither block the others, nor are read again for each new entry. The cursor
// returns to them at most once in a retryPause.
type drainer struct {
	o       *Options
	release func(context.Context, *stream.Fork) error
	due     *agenda

	cursors map[uint32]cursor // by group; only run uses it
	// seen has, by group, the highest stream.Release.Number that any pass has reached.
	seen [stream.MaxGroups]atomic.Uint64
	// busy is set for a source's group while releases to it are in progress, and for a retryPause
	// after they have failed.
	busy    [stream.MaxGroups]atomic.Bool
	running sync.WaitGroup
}

// cursor is the progress of a pass over an outbox.
type cursor struct {
	after uint64 // the last stream.Release.Number that the pass has seen
	began time.Time
}

func (d *drainer) run(ctx context.Context) {
	defer d.running.Wait()
	d.due.serve(ctx, func(group uint32) { d.send(ctx, group, d.next(group)) })
}

// next returns a group's next batch, and schedules the one after it.
func (d *drainer) next(group uint32) (batch []stream.Release) {
	c, ok := d.cursors[group]
	if !ok {
		c.began = time.Now()
	}
	var hasReleases bool
	// Any other group is woken again when it opens, and when it begins to lead.
	if g := d.o.Groups.Get(group); g != nil && g.Engine.Leads() {
		g.View(func(m *stream.Machine) { hasReleases, batch = m.HasReleases(), m.ReleasesAfter(c.after, releaseAtOnce) })
	}
	if len(batch) > 0 {
		c.after = batch[len(batch)-1].Number
	}
	d.cursors[group] = c
	d.seen[group].Store(max(d.seen[group].Load(), c.after))
	switch {
	case !hasReleases:
		delete(d.cursors, group)
		d.seen[group].Store(0)
	case len(batch) == releaseAtOnce:
		d.due.Mark(group)
	case time.Since(c.began) >= retryPause:
		delete(d.cursors, group)
		d.due.Mark(group)
	default:
		d.due.markLater(group)
	}
	return batch
}

// send releases and settles the entries of a batch whose sources' groups are not busy. It waits for
// at most batchWait.
func (d *drainer) send(ctx context.Context, group uint32, batch []stream.Release) {
	bySource := make(map[uint32][]stream.Release)
	for _, r := range batch {
		if source := d.o.Groups.GroupOf(r.Fork.Source); !d.busy[source].Load() {
			bySource[source] = append(bySource[source], r)
		}
	}
	done := make(chan struct{}, len(bySource))
	for source, releases := range bySource {
		d.busy[source].Store(true)
		atOnce := len(releases)
		if g := d.o.Groups.Get(source); g == nil || !g.Engine.Leads() {
			atOnce = 1 + len(releases)*forwardAtOnce/len(batch)
		}
		d.running.Go(func() {
			released, err := d.releaseAll(ctx, releases, atOnce)
			if err == nil {
				d.busy[source].Store(false)
			} else {
				time.AfterFunc(retryPause, func() { d.busy[source].Store(false) })
			}
			if err := errors.Join(err, d.settleAll(ctx, group, released)); err != nil && ctx.Err() == nil {
				d.o.Logger.Warn("cannot complete forks yet", "group", group, "error", err)
			}
			done <- struct{}{}
		})
	}
	timeout := time.After(batchWait)
	for range len(bySource) {
		select {
		case <-done:
		case <-timeout:
			return
		}
	}
}

// releaseAll releases references in one group, until a release fails. It returns the numbers of the
// entries whose release is certain.
func (d *drainer) releaseAll(ctx context.Context, releases []stream.Release, atOnce int) (released []uint64, err error) {
	// The first goes alone. So an unavailable group holds up only one call, and the forks of a
	// source that is not cached do not all read its entry.
	if err := d.release(ctx, releases[0].Fork); err != nil {
		return nil, err
	}
	released = append(released, releases[0].Number)
	var mu sync.Mutex
	all, unfailed := errgroup.WithContext(ctx) // a failure does not cancel what is under way
	all.SetLimit(atOnce)
	for _, r := range releases[1:] {
		all.Go(func() error {
			if err := unfailed.Err(); err != nil {
				return err
			}
			if err := d.release(ctx, r.Fork); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			released = append(released, r.Number)
			return nil
		})
	}
	err = all.Wait()
	return released, err
}

func (d *drainer) settleAll(ctx context.Context, group uint32, released []uint64) error {
	var all errgroup.Group
	for _, number := range released {
		all.Go(func() error { return d.o.Proposer.Do(ctx, group, &stream.Command{Op: stream.OpSettle, Outbox: number}) })
	}
	return all.Wait()
}
