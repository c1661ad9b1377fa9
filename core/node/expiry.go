package node

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/dirty"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// expiry proposes to expire streams that are due, and to remove them after their grace period. To
// clients a stream is gone at its deadline anyway; this frees its memory.
type expiry struct {
	groups   *replica.Set
	proposer *proposer
	journal  *journals
	forks    *fork.Driver
	grace    time.Duration // Options.ExpiryGrace
	now      func() time.Time
	log      *slog.Logger

	kick  chan struct{}
	clock clockWatch

	mu   sync.Mutex
	next int64 // Unix milliseconds of the next poll; 0 if none is planned
}

const (
	// expireAtOnce limits the streams of a group that one poll proposes to expire.
	expireAtOnce = 1024
	// maxExpiryPause limits the wait for a deadline: the clock may be corrected, or the space of
	// expired streams may be needed.
	maxExpiryPause = 30 * time.Second
	// minExpiryPause lets streams with nearly the same deadline expire together.
	minExpiryPause = 100 * time.Millisecond
)

// schedule moves the next poll forward if a new stream with this expiry needs that. It does not
// block.
func (e *expiry) schedule(l stream.Expiry, now int64) {
	at := l.ExpiresAt
	if at == 0 {
		if l.TTL < 0 {
			return
		}
		at = now + min(l.TTL, int64(maxExpiryPause/time.Second))*1000
	}
	e.mu.Lock()
	sooner := e.next == 0 || at < e.next
	if sooner {
		e.next = at
	}
	e.mu.Unlock()
	if sooner {
		e.wake()
	}
}

// wake causes a poll. It does not block.
func (e *expiry) wake() { dirty.Wake(e.kick) }

func (e *expiry) run(ctx context.Context) {
	for {
		next := e.poll(ctx)
		select {
		case <-ctx.Done():
			return
		case <-time.After(e.until(next)):
			e.setNext(0)
		case <-e.kick:
		}
	}
}

// until returns how long to wait for a deadline, which is 0 if there is none, and may be too
// distant for a Duration.
func (e *expiry) until(at int64) time.Duration {
	if at == 0 {
		return maxExpiryPause
	}
	wait := min(at-e.now().UnixMilli(), maxExpiryPause.Milliseconds())
	return max(time.Duration(wait)*time.Millisecond, minExpiryPause)
}

func (e *expiry) setNext(next int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.next = next
}

// poll expires what is due in the groups that this node leads, and returns the next deadline.
func (e *expiry) poll(ctx context.Context) int64 {
	now, found := e.now(), 0
	changed := newestChange(e.groups, now)
	e.adjustGrace()
	var soonest int64
	for _, g := range e.groups.All() {
		if !g.Engine.Leads() {
			continue
		}
		due, next := e.expire(ctx, g, now.UnixMilli())
		found += due
		if next != 0 && (soonest == 0 || next < soonest) {
			soonest = next
		}
	}
	e.clock.check(now, changed, found)
	e.clock.compare(e.groups.All())
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.next == 0 || soonest != 0 && soonest < e.next {
		e.next = soonest
	}
	return e.next
}

func (e *expiry) expire(ctx context.Context, g *replica.Group, now int64) (found int, next int64) {
	if e.forks.Backlogged(g) {
		return 0, now // removing a fork takes one command, and releasing its reference two
	}
	due, next := g.Engine.Replica().Due(now, e.proposer.grace.Load(), expireAtOnce)
	var all errgroup.Group
	for _, name := range due {
		all.Go(func() error { return e.proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpExpire, Name: name}) })
	}
	if err := all.Wait(); err != nil {
		e.log.Warn("cannot reclaim expired streams yet", "group", g.ID, "error", err)
	}
	if len(due) > 0 {
		e.forks.Removed(g.ID) // the end of a grace period causes no event
	}
	return len(due), next
}

// adjustGrace suspends the grace period while the node is over its stream limit or under disk
// pressure.
func (e *expiry) adjustGrace() {
	grace := e.grace
	if streams, expired := countStreams(e.groups); e.proposer.limit.exceededBy(streams+expired) || e.journal.pressure() != "" {
		grace = 0
	}
	e.proposer.grace.Store(grace.Milliseconds())
}

const (
	// clockJump is the smallest error of a clock that is reported.
	clockJump = time.Minute
	// longDowntime is the downtime after which a start reports expired streams, since the clock may
	// have jumped ahead.
	longDowntime = time.Hour
)

// clockWatch logs each jump of the wall clock, and its skew against other nodes, once. Expiry still
// uses the uncorrected clock.
type clockWatch struct {
	log   *slog.Logger
	began time.Time // start time on the monotonic clock
	jumps atomic.Uint64

	checked bool
	lead    time.Duration   // wall time minus the monotonic time since began
	behind  bool            // the clock was behind the newest change at the last check
	skewed  map[string]bool // the nodes whose clocks differed at the last check
}

// check detects clock jumps. changed is the time of the newest change, and expired counts the
// streams that were just found expired.
func (c *clockWatch) check(now, changed time.Time, expired int) {
	lead := now.Sub(time.UnixMilli(0)) - time.Since(c.began)
	jump, past := lead-c.lead, now.Sub(changed)
	c.lead = lead
	switch {
	case c.checked && isSkewed(jump):
		c.report("clock jumped", "by", jump.Round(time.Second))
	case past < -clockJump && !c.behind:
		c.report("clock is behind the newest change", "by", -past.Round(time.Second))
	case !c.checked && past > longDowntime && expired > 0:
		c.report("streams expired since the newest change: if the clock is wrong, correct it, and they are back",
			"streams", expired, "since", past.Round(time.Second))
	}
	c.checked, c.behind = true, past < -clockJump
}

// compare checks the skew of the groups' leaders. It uses each leader's largest measurement, or
// stale ones would be reported repeatedly.
func (c *clockWatch) compare(replicas []*replica.Group) {
	ahead := make(map[string]time.Duration)
	for _, g := range replicas {
		if e, ok := g.Engine.(*forward.Engine); ok {
			if leader, by := e.Skew(); by.Abs() >= ahead[leader].Abs() {
				ahead[leader] = by
			}
		}
	}
	for peer, by := range ahead {
		if isSkewed(by) && !c.skewed[peer] {
			c.report("another node's clock differs", "node", peer, "ahead", by.Round(time.Second))
		}
		c.skewed[peer] = isSkewed(by)
	}
}

func isSkewed(d time.Duration) bool { return d.Abs() > clockJump }

func (c *clockWatch) report(what string, how ...any) {
	c.jumps.Add(1)
	c.log.Warn(what, how...)
}

// newestChange returns the time of the newest change in the groups that the node leads, or now if
// there is none.
func newestChange(groups *replica.Set, now time.Time) time.Time {
	var newest int64
	for _, g := range groups.All() {
		if g.Engine.Leads() {
			g.View(func(m *stream.Machine) { newest = max(newest, m.Time()) })
		}
	}
	if newest == 0 {
		return now
	}
	return time.UnixMilli(newest)
}
