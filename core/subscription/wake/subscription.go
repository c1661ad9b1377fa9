// Package wake holds the rules of subscriptions as pure values: what a valid configuration is,
// which streams it selects, how a subscription moves from idle through waking to leased and back,
// which acks are valid, and how all of it is encoded.
//
// Every rule is a function of a state and of its inputs; clock readings and random draws are
// arguments. A refused transition changes nothing.
//
// Invariants:
//   - the generation grows with every wake and never shrinks;
//   - a wake id is set exactly while the phase is Waking or Leased;
//   - a cursor only moves forward within one incarnation of its stream;
//   - Next depends on the state alone, so that the next process continues
//     after a crash.
//
// The package does not know storage, HTTP, tokens or goroutines. All types are values; all
// functions may be called concurrently.
package wake

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/stream"
)

// Phase is the state of a subscription's current wake.
type Phase string

// The phases. Their names are part of the record format.
const (
	Idle   Phase = "idle"   // no wake in flight, no lease
	Waking Phase = "waking" // a wake was issued and not yet claimed or accepted
	Leased Phase = "leased" // a worker, or the webhook's endpoint, has the lease
)

// Subscription is the replicated state of one subscription apart from its cursors. Times are Unix
// milliseconds, 0 meaning none.
type Subscription struct {
	ID      string `json:"id"`   // see stream.SubscriptionID
	Base    string `json:"base"` // URL of the control root, for callbacks
	Config  Config `json:"config"`
	Hash    string `json:"hash"`
	Created int64  `json:"created_at"`
	Links   int    `json:"links"` // number of links

	Blocks   int    `json:"blocks,omitempty"`   // number of blocks with marks of finished streams
	Overflow bool   `json:"overflow,omitempty"` // streams wait for a link
	Tenant   string `json:"tenant,omitempty"`   // the tenant charged for the node's slots

	BucketCreated int64 `json:"bucket_created_at,omitempty"` // 0 in the built-in bucket

	Generation uint64 `json:"generation"`
	Phase      Phase  `json:"phase"`
	WakeID     string `json:"wake_id,omitempty"`
	Trigger    string `json:"trigger,omitempty"` // a stream that was pending at the wake
	Holder     string `json:"holder,omitempty"`
	Deadline   int64  `json:"lease_deadline,omitempty"`

	// Lease is the length of the lease. It is set only if the claim was offered the worker
	// extension.
	Lease int64 `json:"lease_ms,omitempty"`
	// Listed means that the holder has asked for work, so links have changed during its lease.
	Listed bool `json:"listed,omitempty"`
	Closes bool `json:"report_closes,omitempty"` // a close is pending until it is acknowledged

	Attempts    int   `json:"failed_attempts,omitempty"` // consecutive failed attempts
	NextAttempt int64 `json:"next_attempt_at,omitempty"`

	// Since is the time of the first wake since a cursor was last acknowledged.
	Since   int64  `json:"pending_since,omitempty"`
	Skipped uint64 `json:"skipped_bytes,omitempty"` // bytes ever skipped, in all streams

	Cause Failure `json:"cause,omitempty"` // why the last wake event was not written

	// LastError is not part of Cause, so that a release which cannot keep it up to date drops it.
	LastError WebhookError `json:"webhook_error,omitzero"`
	Page      Page         `json:"page,omitzero"` // page of the current or last wake
}

// New returns an idle subscription. The configuration must be normalised.
func New(id, base string, config Config, now int64) Subscription {
	hash := config.Hash()
	config.Streams = nil // the links have them
	return Subscription{ID: id, Base: base, Config: config, Hash: hash, Created: now, Phase: Idle}
}

// Bucket returns the bucket that the subscription and its streams belong to.
func (s Subscription) Bucket() string {
	bucket, _ := stream.CutSubscriptionID(s.ID)
	return bucket
}

// LocalID returns the id that clients know, which is unique in the bucket.
func (s Subscription) LocalID() string {
	_, local := stream.CutSubscriptionID(s.ID)
	return local
}

// Failing reports whether the last delivery failed.
func (s Subscription) Failing() bool { return s.Attempts > 0 }

// Fence returns ErrFenced unless generation and id are the current wake's.
func (s Subscription) Fence(generation uint64, wakeID string) error {
	if s.Phase == Idle || generation != s.Generation || wakeID != s.WakeID {
		return ErrFenced
	}
	return nil
}

// Wake issues a new wake. A webhook's lease starts with it; a pull-wake subscription's lease starts
// with the claim.
func (s Subscription) Wake(now int64, wakeID, trigger string) Subscription {
	s = s.idle()
	s.Phase, s.WakeID, s.Trigger = Waking, wakeID, trigger
	s.Generation++
	s.Page = Page{From: s.Page.To}
	s.Since = cmp.Or(s.Since, now)
	return s.Attempt(now)
}

// Attempt begins a delivery of the current wake. It restarts a webhook's lease, so that a late
// attempt leaves time to work.
func (s Subscription) Attempt(now int64) Subscription {
	s.NextAttempt = 0
	if s.Config.Type == Webhook {
		s.Deadline = now + s.Config.LeaseTTL
	}
	return s
}

// Late reports whether an attempt at now must renew the lease: it is a retry, or less than half of
// the lease is left.
func (s Subscription) Late(now int64) bool {
	return s.NextAttempt != 0 || s.Deadline != 0 && s.Deadline-now < s.Config.LeaseTTL/2
}

// Failed schedules a retry. The draw is uniform in [0, 1).
func (s Subscription) Failed(now int64, draw float64) Subscription {
	s.Attempts++
	s.NextAttempt = now + Backoff(s.Attempts, draw)
	if s.Page != (Page{}) {
		// Retries would renew a long lease for ever, and only the next wake has the other streams.
		s.Deadline = min(s.Deadline, now+DeliveryTimeout.Milliseconds())
	}
	return s
}

// Accepted records a successful delivery. A webhook's endpoint then has the lease.
func (s Subscription) Accepted() Subscription {
	s.Attempts, s.NextAttempt, s.Cause = 0, 0, ""
	if s.Config.Type == Webhook {
		s.Phase = Leased
	}
	if s.LastError.Reason != LeaseExpired { // only a callback or the end of the wake disproves that
		s.LastError = WebhookError{}
	}
	return s
}

// Claim gives the lease to a worker. If the subscription is idle, it issues the wake
// wakeID first. The error is a *HeldError if another worker has the lease.
func (s Subscription) Claim(now int64, worker, wakeID string) (Subscription, error) {
	switch s.Phase {
	case Leased:
		return s, &HeldError{Holder: s.Holder, Generation: s.Generation}
	case Idle:
		s = s.Wake(now, wakeID, "")
	}
	s.Phase, s.Holder = Leased, worker
	s.Attempts, s.NextAttempt, s.Cause = 0, 0, ""
	s.Deadline = now + s.Config.LeaseTTL
	return s, nil
}

// Renew extends the lease. It also proves that the wake was delivered.
func (s Subscription) Renew(now int64) Subscription {
	s.LastError = WebhookError{}
	s = s.Accepted()
	s.Phase, s.Deadline = Leased, now+s.LeaseTTL()
	return s
}

// LeaseTTL returns the length of the current lease, in milliseconds.
func (s Subscription) LeaseTTL() int64 { return cmp.Or(s.Lease, s.Config.LeaseTTL) }

// Extended reports whether the holder of the lease may use the worker extension.
func (s Subscription) Extended() bool { return s.Lease != 0 }

// NeedsRenewal reports whether a quarter of the lease has passed.
func (s Subscription) NeedsRenewal(now int64) bool { return s.Deadline-now <= s.LeaseTTL()*3/4 }

// Done ends the wake and forgets earlier failures.
func (s Subscription) Done() Subscription {
	s = s.idle()
	s.Attempts, s.NextAttempt, s.Cause, s.LastError = 0, 0, "", WebhookError{}
	return s
}

// Expire ends a wake whose lease is over. A delivery under way counts as failed. The
// time of a scheduled retry stays, so that expiry does not bypass the backoff.
func (s Subscription) Expire(now int64, draw float64) Subscription {
	if s.Phase == Waking && s.NextAttempt == 0 {
		s = s.Failed(now, draw)
		s.LastError = WebhookError{Reason: TimedOut}
	} else if s.Phase == Leased && s.Config.Type == Webhook {
		s.LastError = WebhookError{Reason: LeaseExpired}
	}
	return s.idle()
}

func (s Subscription) idle() Subscription {
	s.Phase, s.WakeID, s.Trigger, s.Holder, s.Deadline = Idle, "", "", "", 0
	s.Lease, s.Listed = 0, false
	return s
}

// Do is an action of the process that drives a subscription.
type Do string

// The actions.
const (
	Wait    Do = "wait"    // nothing until the step's time or the next event
	Examine Do = "examine" // check for pending work, and wake if there is some
	Deliver Do = "deliver" // send the current wake: webhook request or wake event
	Expire  Do = "expire"  // end the lease
)

// Step is the next action. At belongs to Wait: Unix milliseconds, 0 for none.
type Step struct {
	Do Do
	At int64
}

// Next returns the next step. It depends on the replicated state, so that another process can
// continue after a crash, and on inFlight: whether this process has sent, or is sending, the
// current wake.
func (s Subscription) Next(now int64, inFlight bool) Step {
	switch {
	case s.Phase == Idle && now < s.NextAttempt:
		return Step{Wait, s.NextAttempt}
	case s.Phase == Idle:
		return Step{Do: Examine}
	case s.Phase == Waking && !inFlight && s.NextAttempt <= now:
		return Step{Do: Deliver}
	case s.Deadline != 0 && s.Deadline <= now:
		return Step{Do: Expire}
	case s.Phase == Waking && !inFlight && (s.Deadline == 0 || s.NextAttempt < s.Deadline):
		return Step{Wait, s.NextAttempt}
	}
	return Step{Wait, s.Deadline}
}

// maxSkew is the difference between clocks that counts as normal, in milliseconds.
const maxSkew = 60_000

// Bounded brings forward a lease's deadline and a retry that lie further ahead than their rules
// allow, because the clock that set them was ahead of this one. Fence does not depend on either, so
// a lease still has one holder.
func (s Subscription) Bounded(now int64) (_ Subscription, changed bool) {
	deadline, next := bound(s.Deadline, now, s.LeaseTTL()), bound(s.NextAttempt, now, Backoff(s.Attempts, 1))
	changed = deadline != s.Deadline || next != s.NextAttempt
	s.Deadline, s.NextAttempt = deadline, next
	return s, changed
}

// bound limits a time that was at most longest ahead when it was set. After a normal difference
// between clocks, a worker keeps a whole lease. What a wrong clock has set is due at once.
func bound(at, now, longest int64) int64 {
	if at-now > longest+maxSkew {
		return now
	}
	return min(at, now+longest)
}

// Backoff is the delay in milliseconds before the next webhook request, after failed requests in a
// row. The draw is uniform in [0, 1).
func Backoff(failed int, draw float64) int64 {
	schedule := backoff.Schedule{First: time.Second, Longest: time.Minute}
	return backoff.Jitter(schedule.Pause(failed), draw).Milliseconds()
}

// Reminder is the delay in milliseconds before the event of an unclaimed wake is written again,
// after it was written so often.
func Reminder(written int) int64 {
	return backoff.Schedule{First: 30 * time.Second, Longest: time.Hour}.Pause(written).Milliseconds()
}

// Refusals. Each is a response of the protocol, never a failure of the server.
var (
	ErrInvalid       = errors.New("invalid request")
	ErrFenced        = errors.New("wake is not the current one")
	ErrNoPending     = errors.New("subscription has no pending work")
	ErrInvalidOffset = errors.New("offset cannot be acknowledged")
)

// HeldError means that another worker holds the lease.
type HeldError struct {
	Holder     string
	Generation uint64
}

func (e *HeldError) Error() string {
	return fmt.Sprintf("lease of generation %d is held by %q", e.Generation, e.Holder)
}
