package subscription

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription/state"
)

// A stream that is gone tells neither its tail nor whether it has expired or was deleted, which is
// how a worker finishes a job. So the node that drives a subscription remembers the tails and
// deadlines of streams that will expire. They serve only to report losses: no cursor or wake
// depends on them.

const (
	// maxExpiring is the number of streams in each of the two generations of expiries.
	maxExpiring = 1 << 16
	// expirySkew is how far the clock of a stream's leader may be ahead of this node's, in
	// milliseconds. A stream that is gone earlier before its deadline was deleted.
	expirySkew = 100
	// inspectDelay is how long a changed stream goes unread while its subscription has a wake.
	inspectDelay = time.Second
)

// expiries are the last known states of streams that will expire, by stream.Info.ID. Those that
// were read longest ago are forgotten first. Methods may be called concurrently.
type expiries struct {
	mu            sync.Mutex
	recent, older map[uint64]expiring
}

type expiring struct {
	tail     uint64
	deadline int64 // Unix milliseconds
}

// note records the state of a stream, if it will expire. Reads may end out of order.
func (x *expiries) note(info stream.Info) {
	if !state.Expires(info) {
		return
	}
	deadline, _ := info.Expiry.Deadline(info.Touched)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.recent == nil || len(x.recent) >= maxExpiring {
		x.recent, x.older = make(map[uint64]expiring), x.recent
	}
	known := x.recent[info.ID]
	x.recent[info.ID] = expiring{max(known.tail, info.Tail), max(known.deadline, deadline)}
}

// gone records that a stream no longer exists, and returns its tail if it has expired.
func (x *expiries) gone(id uint64, now int64) (tail uint64, expired bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	last, known := x.recent[id]
	if !known {
		last, known = x.older[id]
	}
	if known && now+expirySkew >= last.deadline {
		return last.tail, true
	}
	delete(x.recent, id)
	delete(x.older, id)
	return 0, false
}

// inspectLater schedules the inspection of an entry's uninspected streams. During a wake nothing
// else may read them for up to an hour, and they could expire unseen.
func (s *scheduler) inspectLater(e *entry, delay time.Duration) {
	if e.inspecting || e.uninspected.Empty() {
		return
	}
	e.inspecting = true
	time.AfterFunc(delay, func() {
		s.inbox.call(func(*scheduler) { s.inspect(e) })
	})
}

// examined removes the streams that an idle subscription has just read from the uninspected ones.
func (e *entry) examined() {
	e.uninspected.Scope = min(e.uninspected.Scope, e.dirty.Scope)
	for path := range e.uninspected.Paths {
		if _, changed := e.dirty.Paths[path]; !changed {
			e.uninspected.Remove(path)
		}
	}
}

func (s *scheduler) inspect(e *entry) {
	if e.dropped || e.uninspected.Empty() {
		e.inspecting = false
		return
	}
	s.reconciling.take(e.tenant, e.id, 1, func(release func()) {
		in := e.uninspected
		e.uninspected = state.Dirty{}
		s.hints.Unmute()
		s.background(func() func() {
			ctx, began := s.inbox.ctx, time.Now()
			err := s.reconciler.change(ctx, e.id, func(d *draft) error { return inspectStreams(ctx, d, in) })
			return func() {
				release()
				delay := inspectDelay
				if err != nil && !errors.Is(err, ErrNotFound) {
					s.options.Log.Debug("changed streams are inspected later", "id", e.id, "error", err)
					e.uninspected.Merge(in)
					delay = rescanAfter(time.Since(began))
				}
				e.inspecting = false
				s.limitWaiting(e)
				s.inspectLater(e, delay)
			}
		})
	})
}

// inspectStreams reads changed streams, and links those that will expire. If none will, it stages
// nothing.
func inspectStreams(ctx context.Context, d *draft, in state.Dirty) error {
	paths := slices.Sorted(maps.Keys(in.Paths))
	if err := d.readTails(ctx, paths); err != nil {
		return err
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return !state.Expires(d.Tails[path]) })
	if _, err := linkNew(ctx, d, paths); err != nil {
		return err
	}
	links, err := d.read(ctx, in)
	if err == nil {
		d.PrepareExpiry(links, d.store.options.now())
	}
	return err
}

// Loss is a stream that has expired with unacknowledged data.
type Loss = state.Loss

// presentLosses returns the losses of a draft for a worker. It leaves out running streams, which
// the worker has found stale.
func presentLosses(d *draft) (shown []Loss) {
	for _, loss := range d.Losses {
		if !loss.Running && len(shown) < state.MaxListed {
			shown = append(shown, loss)
		}
	}
	return shown
}

// reportSkipped counts and logs the data that a committed draft has skipped.
func (st *store) reportSkipped(d *draft) {
	if d.Skipped > 0 {
		st.skipped.Add(int64(d.Skipped))
		st.options.Log.Warn("subscription skips data that was trimmed before it was acknowledged", "id", d.Head.ID, "bytes", d.Skipped)
	}
	var expired uint64
	for _, loss := range d.Losses {
		expired += loss.Bytes
	}
	if expired > 0 {
		st.skipped.Add(int64(expired))
		st.options.Log.Warn("subscription skips data that expired before it was acknowledged", "id", d.Head.ID, "bytes", expired,
			"streams", len(d.Losses), "first", d.Losses[0].Path)
	}
}
