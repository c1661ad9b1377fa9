package subscription

import (
	"errors"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// scheduler decides when each subscription is reconciled, and which deliveries run. It belongs to
// one goroutine; others access it through its inbox. It never waits: reads, commits and deliveries
// run in the background and report their end.
type scheduler struct {
	inbox      *inbox
	metadata   Metadata
	options    *Options
	tasks      *sync.WaitGroup
	reconciler reconciler
	deliverer  deliverer

	follower    *feed.Follower // follows the streams in the index
	hints       *feed.Queue
	entries     map[string]*entry
	index       index
	wakeStreams map[stream.Name]*wakeStream
	waiting     int64 // sum of entry.waiting

	reconciling *slots
	handingOver *slots
	events      *slots // wake events, by stream
	webhooks    *slots // webhook requests, by endpoint
	retries     *slots // webhooks of subscriptions whose last delivery failed, by endpoint
}

// entry is the scheduler's state of one subscription.
type entry struct {
	id              string
	term            uint64   // this node's term as leader of the subscription's group
	patterns        []string // the patterns in the index; never changed in place
	patternsVersion uint64   // version of the record when they were read
	tenant          string
	wakeStream      stream.Name // the wake stream that the scheduler follows

	bucketCreated int64 // the bucket's creation time, as of the last reconciliation

	dirty     state.Dirty // streams for the next reconciliation
	checking  state.Dirty // streams of the reconciliation under way
	backlog   state.Backlog
	waiting   int64 // memory of all its paths, as scheduler.waiting counts it
	freeLinks int   // room for further links at the last reconciliation

	uninspected state.Dirty // streams that have changed during a wake; see scheduler.inspectLater
	inspecting  bool        // their inspection is scheduled or under way

	reported int       // changes of its streams since it was last made to list them
	listedAt time.Time // when a listing of the streams was last requested

	// shortlist is nil unless the holder of the lease asks for work. It is dropped whenever it may
	// be incomplete.
	shortlist     *shortlist
	stalePatterns bool // the shortlist needs the patterns to be read before the lease ends
	leased        bool // a lease was held at the last reconciliation

	due     bool // needs a reconciliation
	busy    bool // a reconciliation, or the handover to another node, is under way
	idle    bool // there is nothing to do until the next append to the streams
	changed bool // this node has changed the subscription, and must tell its driver
	dropped bool

	unsettled bool // a commit may still be applied, so the next reconciliation settles that first

	stalled    bool // the last reconciliation failed
	unrecorded bool // the outcome of the last delivery could not be committed
	failing    bool // the record has a failure
	counted    bool // inbox.failed includes this subscription

	delivery  *delivery
	timer     *time.Timer
	reports   *rate.Limiter // nil before the first
	throttled time.Time     // changed streams wait until this time; see scheduler.enqueueThrottled
	contended time.Time     // reports wait for a contender until this time
}

// sent returns the id of the wake that this process has sent or is sending.
func (e *entry) sent() string {
	if e.delivery == nil || !e.delivery.begun {
		return ""
	}
	return e.delivery.head.WakeID
}

// wantsLinks reports whether the dirty streams are linked without waiting for the end of the wake:
// because there are many, or because they may exceed the limit, which the status must then show. A
// request for work finds that out by itself.
func (e *entry) wantsLinks() bool {
	return e.dirty.Large() || len(e.dirty.Paths) > e.freeLinks && len(e.backlog.Paths) == 0 && e.shortlist == nil
}

// wantsReconciliation reports whether the streams of an entry need attention.
func (e *entry) wantsReconciliation() bool {
	return e.idle && !e.dirty.Empty() || e.wantsLinks() || e.backlog.WantsListing()
}

// cancel ends the delivery early, or forgets a completed one.
func (e *entry) cancel() {
	switch {
	case e.delivery == nil:
	case e.delivery.event != nil:
		e.delivery = nil
	default:
		e.delivery.cancel()
	}
}

func newScheduler(st *store, tasks *sync.WaitGroup) *scheduler {
	deliveries, hints := st.options.Limits.Deliveries, feed.NewQueue(st.options.Limits.Hints)
	follower := st.options.Feed.Follow(hints)
	return &scheduler{
		inbox:       st.inbox,
		metadata:    st.metadata,
		options:     st.options,
		tasks:       tasks,
		reconciler:  reconciler{st, follower},
		deliverer:   deliverer{st},
		follower:    follower,
		hints:       hints,
		entries:     make(map[string]*entry),
		wakeStreams: make(map[stream.Name]*wakeStream),
		reconciling: newSlots(workers),
		handingOver: newSlots(workers),
		events:      newSlots(deliveries),
		webhooks:    newSlots(deliveries),
		retries:     newSlots(deliveries),
	}
}

func (s *scheduler) run() {
	orphans := time.NewTicker(orphanPoll)
	defer orphans.Stop()
	for {
		select {
		case <-orphans.C:
			s.findOrphans()
			s.renewBookmarks()
		case <-s.inbox.ctx.Done():
			for _, e := range s.entries {
				s.setPatterns(e, nil)
				s.watch(e, "")
			}
			return
		case do := <-s.inbox.calls:
			do(s)
		case <-s.hints.Signal():
			s.collect()
		}
	}
}

// renewBookmarks begins a listing of the subscriptions whose streams have changed much since the
// last one.
func (s *scheduler) renewBookmarks() {
	for _, e := range s.entries {
		if e.reported >= bookmarkReports && time.Since(e.listedAt) >= bookmarkPause && !e.backlog.NoBookmark && !e.stalled {
			e.reported, e.listedAt = 0, time.Now()
			e.dirty.Widen(state.Selected)
			s.enqueue(e)
		}
	}
}

// findChanged reconciles the subscriptions that are unknown, or idle and changed since their
// patterns were read. versions has those of all records that this node leads.
func (s *scheduler) findChanged(versions map[string]uint64) {
	for id, e := range s.entries {
		if e.idle && e.patternsVersion != versions[id] {
			e.dirty.Widen(state.Linked)
			s.enqueue(e)
		}
	}
	for id := range versions {
		if s.entries[id] == nil {
			s.enqueue(s.entry(id))
		}
	}
}

// background runs a task on another goroutine, and its result on the scheduler's.
func (s *scheduler) background(task func() (then func())) {
	s.tasks.Go(func() {
		then := task()
		s.inbox.call(func(*scheduler) { then() })
	})
}

// collect takes the reports of changed streams and marks these dirty. It schedules the
// reconciliation of idle subscriptions, and of those with many dirty streams. Streams without an
// idle subscription are muted.
func (s *scheduler) collect() {
	changes, gap := s.hints.Take()
	due := make(map[*entry]struct{})
	for name, change := range changes {
		w, wanted := s.wakeStreams[name]
		if wanted && w.replaced(change) {
			for e := range w.entries {
				if !e.idle {
					due[e] = struct{}{}
				}
			}
		}
		s.index.find(string(name), func(e *entry) {
			e.reported++
			e.dirty.Add(name.Path())
			s.shortlist(e, name.Path())
			if !e.idle {
				e.uninspected.Add(name.Path())
				s.inspectLater(e, inspectDelay)
			}
			s.limitWaiting(e)
			if e.idle || e.wantsLinks() && !e.busy && !e.stalled {
				due[e], wanted = struct{}{}, wanted || e.idle
			}
		})
		if !wanted {
			s.hints.Mute(name)
		}
	}
	if gap {
		s.markAllDirty()
	}
	for e := range due {
		s.enqueueThrottled(e)
	}
}

// enqueueThrottled is enqueue for changed streams. While streams wait for room, each reconciliation
// of an idle subscription reads all links. So it pauses for as long as the last one took, or
// appends to those streams would keep it running without a pause.
func (s *scheduler) enqueueThrottled(e *entry) {
	if rest := time.Until(e.throttled); rest > 0 && e.idle && len(e.backlog.Paths) > 0 {
		s.enqueueAt(e, s.options.now()+rest.Milliseconds()+1)
		return
	}
	s.enqueue(e)
}

// markAllDirty marks all streams dirty, because reports were lost.
func (s *scheduler) markAllDirty() {
	for _, e := range s.entries {
		e.dirty.Widen(state.Selected)
		e.uninspected.Widen(state.Linked)
		s.inspectLater(e, inspectDelay)
		e.shortlist = nil
		if !e.busy && !e.stalled {
			s.enqueue(e)
		}
	}
}

// entry returns a subscription's entry, a new one if necessary.
func (s *scheduler) entry(id string) *entry {
	e, ok := s.entries[id]
	if !ok {
		e = &entry{id: id}
		s.entries[id] = e
		s.inbox.driven.Add(1)
	}
	return e
}

// drop forgets a subscription that is deleted or driven by another node.
func (s *scheduler) drop(e *entry) {
	e.cancel()
	s.enqueueAt(e, 0)
	s.setPatterns(e, nil)
	s.watch(e, "")
	e.dropped = true
	s.countWaiting(e)
	s.countFailed(e)
	delete(s.entries, e.id)
	s.inbox.driven.Add(-1)
}

// setPatterns replaces an entry's patterns in the index and in the feed.
func (s *scheduler) setPatterns(e *entry, patterns []string) {
	if e.dropped {
		return
	}
	s.follower.Add(keysOf(patterns)...) // first, so that keys which stay are followed throughout
	s.follower.Remove(keysOf(e.patterns)...)
	for _, pattern := range e.patterns {
		s.index.remove(pattern, e)
	}
	for _, pattern := range patterns {
		s.index.add(pattern, e)
	}
	e.patterns = patterns
	s.hints.Unmute()
}

// keysOf returns keys that cover the streams which patterns select, and perhaps others.
func keysOf(patterns []string) (keys []feed.Key) {
	for _, pattern := range patterns {
		fixed, _, wild := strings.Cut(pattern, "*")
		if wild {
			keys = append(keys, feed.Prefix(fixed))
		}
		// "a/**" also selects "a".
		keys = append(keys, feed.Stream(stream.Name(strings.TrimSuffix(fixed, "/"))))
	}
	return keys
}

// enqueue schedules a reconciliation: now, or after the one under way.
func (s *scheduler) enqueue(e *entry) {
	e.due, e.idle = true, false
	if !e.busy && !e.dropped {
		s.begin(e)
	}
}

// enqueueAt schedules a reconciliation at a time in Unix milliseconds, 0 for never. It replaces the
// time set before. It waits for patrol at most, because the clock may have been set since at was
// computed.
func (s *scheduler) enqueueAt(e *entry, at int64) {
	if e.timer != nil {
		e.timer.Stop()
		e.timer = nil
	}
	if at != 0 {
		e.timer = time.AfterFunc(min(time.UnixMilli(at).Sub(s.options.Now()), patrol), func() {
			s.inbox.call(func(*scheduler) { s.enqueue(e) })
		})
	}
}

// begin reconciles a subscription as soon as there is a slot, or leaves it to the node that drives
// it.
func (s *scheduler) begin(e *entry) {
	if !s.leads(e) {
		s.handOver(e)
		return
	}
	e.busy = true
	s.reconciling.take(e.tenant, e.id, 1, func(release func()) {
		e.checking, e.dirty, e.due = e.dirty, state.Dirty{}, false
		s.hints.Unmute()
		j := job{entry: e, id: e.id, patterns: e.patterns, patternsVersion: e.patternsVersion, sent: e.sent(), dirty: e.checking, backlog: e.backlog}
		j.settle, e.unsettled = e.unsettled, false
		j.stalePatterns, e.stalePatterns = e.stalePatterns, false
		if e.delivery != nil {
			j.event, j.again = e.delivery.event, e.delivery.again
		}
		s.background(func() func() {
			began := time.Now()
			o, err := s.reconciler.reconcile(j)
			return func() {
				release()
				e.throttled = time.Now().Add(time.Since(began))
				s.reconciled(e, o, err)
			}
		})
	})
}

// leads reports whether this node drives a subscription. At the beginning of a term all
// streams are dirty, because this node got no reports while another one drove it.
func (s *scheduler) leads(e *entry) bool {
	term := s.metadata.Term(Home(e.id))
	if term != e.term {
		e.term, e.shortlist = term, nil
		e.dirty.Widen(state.Selected)
		e.uninspected.Widen(state.Linked)
		s.inspectLater(e, inspectDelay)
	}
	return term != 0
}

// reconciled decides what follows from a reconciliation.
func (s *scheduler) reconciled(e *entry, o outcome, err error) {
	switch {
	case err != nil || !o.discovered:
		e.dirty.Merge(e.checking)
	case o.step.Do != wake.Examine:
		e.dirty.Widen(state.Linked)
	default:
		e.examined()
	}
	e.stalled = err != nil && !errors.Is(err, ErrNotFound)
	if err == nil {
		e.backlog, e.tenant, e.failing = o.backlog, o.head.Tenant, o.head.Failure() != ""
		e.freeLinks = max(s.options.Limits.Links-o.head.Links, 0)
		e.unrecorded = e.unrecorded && o.head.Phase == wake.Waking
		e.bucketCreated, e.patternsVersion = o.head.BucketCreated, o.patternsVersion
		e.leased = o.head.Phase == wake.Leased
		if !e.leased {
			e.shortlist = nil
		}
		s.watch(e, wakeStreamOf(o.head))
	}
	s.countFailed(e)
	e.busy, e.checking = false, state.Dirty{}
	s.limitWaiting(e)
	e.changed = e.changed || o.committed
	if err == nil && o.step.Do == wake.Expire {
		if o.head.Config.Type == wake.Webhook {
			s.options.Log.Warn("lease of a webhook's wake has expired", "id", e.id, "generation", o.head.Generation, "reason", o.head.LastError.Reason)
		}
		e.cancel()
		e.dirty.Widen(state.Linked)
	}
	switch {
	case e.due || err == nil && o.committed && (o.step.Do == wake.Examine || o.step.Do == wake.Expire):
		s.begin(e) // the step is outdated
	case errors.Is(err, ErrNotFound) && !e.unsettled:
		s.drop(e)
	case errors.Is(err, wake.ErrRecord):
		s.options.Log.Error("subscription is left out", "id", e.id, "error", err)
		s.enqueueAt(e, s.options.now()+patrol.Milliseconds())
	case err != nil:
		s.options.Log.Warn("subscription is tried again", "id", e.id, "error", err)
		e.dirty.Widen(state.Linked) // perhaps something was committed
		s.enqueueAt(e, s.options.now()+retryDelay.Milliseconds())
	case !s.leads(e):
		s.handOver(e)
	default:
		e.changed = false
		s.act(e, o)
	}
}

// act carries out the part of a step that needs this process.
func (s *scheduler) act(e *entry, o outcome) {
	switch o.step.Do {
	case wake.Deliver:
		if !s.options.Paused {
			s.deliver(e, o.head)
		}
	case wake.Wait:
		if o.step.At == 0 {
			o.step.At = s.options.now() + patrol.Milliseconds()
		}
		s.enqueueAt(e, o.step.At)
	case wake.Examine:
		s.enqueueAt(e, 0)
		if !e.backlog.Empty() {
			s.enqueueAt(e, s.options.now()+patrol.Milliseconds())
		}
		e.idle = true
	}
	if e.wantsReconciliation() {
		s.enqueueThrottled(e)
	}
}

// countFailed keeps the number of failed subscriptions up to date.
func (s *scheduler) countFailed(e *entry) {
	switch failed := !e.dropped && (e.failing || e.stalled || e.unrecorded); {
	case failed && !e.counted:
		e.counted = true
		s.inbox.failed.Add(1)
	case !failed && e.counted:
		e.counted = false
		s.inbox.failed.Add(-1)
	}
}

// handOver forgets a subscription that another node drives. If this node has changed it since, by a
// request or by a delivery from before the change of leader, the other node must reconcile it.
// handOver asks it to, until it agrees.
func (s *scheduler) handOver(e *entry) {
	e.cancel()
	if !e.changed {
		s.drop(e)
		return
	}
	e.busy = true
	s.handingOver.take(e.tenant, e.id, 1, func(release func()) {
		e.due, e.changed = false, false
		s.background(func() func() {
			err := s.options.HandOver(s.inbox.ctx, e.id)
			return func() { release(); s.handedOver(e, err) }
		})
	})
}

func (s *scheduler) handedOver(e *entry, err error) {
	e.busy = false
	switch {
	case err != nil:
		s.options.Log.Debug("subscription is handed over later", "id", e.id, "error", err)
		e.changed = true
		s.enqueueAt(e, s.options.now()+retryDelay.Milliseconds())
	case !e.due:
		s.drop(e)
	}
	if e.due {
		s.begin(e)
	}
}

func (s *scheduler) recheck(e *entry) {
	e.changed = true
	e.dirty.Widen(state.Linked)
	s.enqueue(e)
}
