package subscription

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/url"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// delivery is a wake under way, or a written wake event.
type delivery struct {
	entry  *entry            // the scheduler's goroutine owns the entry and the flags
	head   wake.Subscription // the record at the time the delivery was decided
	cancel context.CancelFunc
	begun  bool           // the attempt and its lease have begun
	event  *stream.Offset // end of the wake event, once it is written

	repeats int       // earlier events of the same wake
	again   time.Time // monotonic time to write the event again, unless the wake is claimed
}

// linksPerSlot returns the number of links for which a delivery takes one slot: the request may
// list up to mostShown of them, and stays in memory until the reply. First attempts and retries
// together then take about l.Work.
func (l Limits) linksPerSlot() int {
	const perLink = streamWork + stream.MaxNameBytes
	return int(min(256, 1+l.Work/int64(2*l.Deliveries*perLink)))
}

// deliver sends the current wake as soon as there is a slot. It does nothing while an
// earlier delivery is under way, whose end leads to the next reconciliation.
func (s *scheduler) deliver(e *entry, head wake.Subscription) {
	if e.delivery != nil && e.delivery.event == nil {
		return
	}
	ctx, cancel := context.WithCancel(s.inbox.ctx)
	d := &delivery{entry: e, head: head, cancel: cancel}
	if e.sent() == head.WakeID {
		d.repeats = e.delivery.repeats + 1
	}
	e.delivery = d
	pool, target := s.route(head)
	size := 1
	if head.Config.Type == wake.Webhook {
		// One request must not take the slots that a share leaves to others.
		size += min(min(head.Links, mostShown)/s.options.Limits.linksPerSlot(), s.options.Limits.Deliveries/4)
	}
	pool.take(head.Tenant, target, size, func(release func()) {
		s.background(func() func() {
			defer cancel()
			event, recorded := s.deliverer.deliver(ctx, d)
			return func() { release(); s.delivered(d, event, recorded) }
		})
	})
}

// route returns the slots for a delivery and the name of its target. Retries have their own
// slots, so that endpoints that are down do not delay others.
func (s *scheduler) route(head wake.Subscription) (pool *slots, target string) {
	if head.Config.Type == wake.PullWake {
		return s.events, head.Config.WakeStream
	}
	if endpoint, err := url.Parse(head.Config.WebhookURL); err == nil {
		target = endpoint.Host
	}
	if head.Failing() {
		return s.retries, target
	}
	return s.webhooks, target
}

func (s *scheduler) delivered(d *delivery, event *stream.Offset, recorded bool) {
	d.again = time.Now().Add(time.Duration(wake.Reminder(d.repeats+1)) * time.Millisecond)
	d.event = event
	if event == nil {
		d.entry.delivery = nil
	}
	d.entry.unrecorded = !recorded
	s.enqueue(d.entry)
}

// deliverer sends webhook requests and wake events, and records their outcomes.
type deliverer struct{ *store }

// deliver delivers a wake and records the outcome. It returns the end of the wake event if one was
// written, which is not repeated while the wake stream has it.
func (dl deliverer) deliver(ctx context.Context, d *delivery) (event *stream.Offset, recorded bool) {
	head := d.head
	sent, err := dl.send(ctx, d)
	if err != nil && ctx.Err() != nil {
		return nil, true // it was stopped
	}
	if err != nil && !errors.Is(err, errSuperseded) && !errors.Is(err, ErrNotFound) {
		dl.options.Log.Warn("wake was not delivered", "id", head.ID, "generation", head.Generation, "error", err)
	}
	if err := dl.recordOutcome(dl.inbox.ctx, head, sent, err); err != nil && !errors.Is(err, errSuperseded) && !errors.Is(err, ErrNotFound) {
		dl.options.Log.Warn("outcome of a wake was not recorded", "id", head.ID, "error", err)
		_ = backoff.Sleep(ctx, unrecordedPause) // the record has no time for the next attempt
		return nil, false
	}
	return sent.event, true
}

// unrecordedPause is the time before a wake is sent again whose outcome could not be recorded.
const unrecordedPause = time.Second

// errSuperseded says that a wake has moved on while it was delivered.
var errSuperseded = errors.New("wake has moved on")

// sent is a delivered wake with its reply.
type sent struct {
	views   []wake.View
	done    bool
	event   *stream.Offset    // end of a wake event
	failure wake.WebhookError // error of a request that was sent
}

// send records the attempt, then delivers the wake.
func (dl deliverer) send(ctx context.Context, d *delivery) (sent, error) {
	ctx, cancel := context.WithTimeout(ctx, wake.DeliveryTimeout)
	defer cancel()
	current, views, err := dl.attempt(ctx, d.head, d.repeats > 0)
	if err == nil && current.Changed { // the bucket was read before the commit, which may be slow
		err = dl.buckets.confirmBucket(ctx, current.Head)
	}
	if err != nil {
		return sent{}, err
	}
	dl.inbox.call(func(s *scheduler) {
		d.begun = true
		s.enqueueAt(d.entry, current.Head.Deadline)
	})
	if d.head.Config.Type == wake.PullWake {
		return dl.appendEvent(ctx, current.Head)
	}
	return dl.request(ctx, current.Head, views)
}

// attempt records the beginning of a delivery. It also links new streams and skips trimmed bytes,
// because the wake may have waited for a slot, a retry or a worker. It returns the streams of a
// webhook's request, and ends the wake if there are none any more.
func (dl deliverer) attempt(ctx context.Context, head wake.Subscription, repeated bool) (current *draft, views []wake.View, err error) {
	err = dl.change(ctx, head.ID, func(d *draft) (err error) {
		current = d
		if d.Head.Phase != wake.Waking || d.Head.WakeID != head.WakeID {
			return errSuperseded
		}
		if head.Config.Type == wake.Webhook || repeated { // otherwise the worker's claim does this
			if err := catchUp(ctx, d); err != nil {
				return err
			}
			if views, err = readViews(ctx, d, state.Dirty{Scope: state.Linked}); err != nil {
				return err
			}
		}
		if head.Config.Type == wake.Webhook {
			views = stagePage(d, views)
			if len(views) == 0 {
				return finish(ctx, d)
			}
		}
		// This check comes last, because reading the streams may take longer than a lease.
		if d.Head.Late(dl.options.now()) {
			d.Set(d.Head.Attempt(dl.options.now()))
		}
		return nil
	})
	if err == nil && current.Head.WakeID != head.WakeID {
		err = errSuperseded
	}
	return current, views, err
}

// recordOutcome records the outcome of a delivery, if its wake is still the current one.
func (dl deliverer) recordOutcome(ctx context.Context, head wake.Subscription, sent sent, failure error) error {
	return dl.change(ctx, head.ID, func(d *draft) error {
		if d.Head.Fence(head.Generation, head.WakeID) != nil {
			return errSuperseded
		}
		switch {
		case failure == nil && sent.done:
			if err := d.readAll(ctx); err != nil {
				return err
			}
			d.AckShown(sent.views)
			return finish(ctx, d)
		case d.Head.Phase == wake.Leased:
			return errSuperseded // a callback or a claim was faster
		case failure != nil:
			d.Set(d.Head.Failed(dl.options.now(), rand.Float64()))
			if head.Config.Type == wake.PullWake {
				d.Head.Cause = causeOf(failure)
			} else {
				d.Head.LastError = cmp.Or(sent.failure, wake.WebhookError{Reason: wake.NotSent})
			}
		case head.Config.Type == wake.Webhook || d.Head.Failing():
			d.Set(d.Head.Accepted())
		}
		return nil
	})
}

// wakeEvent is the message in a wake stream (PROTOCOL.md 7.2).
type wakeEvent struct {
	Type           string `json:"type"`
	SubscriptionID string `json:"subscription_id"`
	Stream         string `json:"stream"`
	Generation     uint64 `json:"generation"`
	Time           int64  `json:"ts"`
}

func (dl deliverer) appendEvent(ctx context.Context, head wake.Subscription) (sent, error) {
	message, err := json.Marshal(wakeEvent{"wake", head.LocalID(), head.Trigger, head.Generation, dl.options.now()})
	if err != nil {
		return sent{}, wrap("encode wake event", err)
	}
	end, err := dl.streams.Append(ctx, wakeStreamOf(head), message)
	if err != nil {
		return sent{}, wrap("append wake event", err)
	}
	return sent{event: &end}, nil
}
