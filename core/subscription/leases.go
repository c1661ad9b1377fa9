package subscription

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/stream"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// leases serves the requests of workers: claims, acks, callbacks and releases.
type leases struct{ *store }

// StreamView is a linked stream as workers see it.
type StreamView struct {
	Path    string `json:"path"`
	Type    string `json:"link_type"`
	Acked   string `json:"acked_offset"`
	Tail    string `json:"tail_offset"`
	Pending bool   `json:"has_pending"`
	Skipped uint64 `json:"skipped_bytes,omitempty"`

	Closed  bool     `json:"closed,omitempty"` // Closed and Attempt need the Extension
	Attempt *Attempt `json:"attempt,omitempty"`
}

func present(views []wake.View) []StreamView {
	shown := make([]StreamView, 0, len(views))
	for _, view := range views {
		shown = append(shown, StreamView{
			Path: view.Path, Type: view.Type(), Pending: view.Pending(), Skipped: view.Skipped,
			Acked: view.Acked.String(), Tail: view.Tail().String(),
		})
	}
	return shown
}

// Claim is a lease that was given to a worker.
type Claim struct {
	WakeID     string       `json:"wake_id"`
	Generation uint64       `json:"generation"`
	Token      string       `json:"token"`
	Streams    []StreamView `json:"streams"`
	LeaseTTL   int64        `json:"lease_ttl_ms"`
	Extensions []string     `json:"extensions,omitempty"`
	Expired    []Loss       `json:"expired,omitempty"` // needs the Extension
}

// Claim gives the lease of a pull-wake subscription to a worker. Errors wrap
// ErrNotFound, wake.ErrInvalid, wake.ErrNoPending, wake.ErrFenced or a *wake.HeldError.
func (l leases) Claim(ctx context.Context, id, worker string, terms Terms) (Claim, error) {
	if worker == "" || len(worker) > MaxWorker {
		return Claim{}, fmt.Errorf("%w: worker must have 1 to %d bytes", wake.ErrInvalid, MaxWorker)
	}
	var claim Claim
	var refusal error
	err := l.change(ctx, id, func(d *draft) (err error) {
		claim, err = l.claim(ctx, d, worker, terms)
		refusal = nil
		if errors.Is(err, wake.ErrNoPending) {
			refusal, err = err, nil
			if d.Head.Phase != wake.Idle { // end the wake anyway, or it would delay the next one
				d.Set(d.Head.Done())
			}
		}
		return err
	})
	if err = cmp.Or(err, refusal); err != nil { // after an error, the refusal is not confirmed
		return Claim{}, err
	}
	return claim, nil
}

func (l leases) claim(ctx context.Context, d *draft, worker string, terms Terms) (Claim, error) {
	if err := expect(d.Head, wake.PullWake); err != nil {
		return Claim{}, err
	}
	if terms.WakeID != "" {
		return l.reissue(ctx, d.Head, worker, terms.WakeID)
	}
	wakeID := newWakeID()
	// Try the claim before any stream is read.
	if _, err := d.Head.Claim(l.options.now(), worker, wakeID); err != nil {
		return Claim{}, err
	}
	lease, err := d.Agree(terms.Closes, terms.LeaseTTL)
	if err != nil {
		return Claim{}, err
	}
	var views []wake.View
	ring := l.buckets.keysOf(d.Head)
	if err := together(ctx, func() (err error) {
		if err := catchUp(ctx, d); err != nil {
			return err
		}
		if views, err = readViews(ctx, d, state.Dirty{Scope: state.Linked}); err != nil {
			return err
		}
		return d.Claim(views, worker, lease, l.options.now(), wakeID)
	}, func(ctx context.Context) (err error) {
		ring, err = ring.Read(ctx)
		return err
	}); err != nil {
		return Claim{}, err
	}
	head := d.Head
	claim := Claim{
		WakeID:     head.WakeID,
		Generation: head.Generation,
		LeaseTTL:   head.LeaseTTL(),
		Streams:    presentExtended(views, l.options.now()),
		Extensions: []string{Extension},
		Expired:    presentLosses(d),
	}
	claim.Token, err = l.buckets.issue(ctx, ring, head)
	return claim, err
}

func expect(head wake.Subscription, kind wake.Kind) error {
	if head.Config.Type != kind {
		return fmt.Errorf("%w: subscription is not %s", wake.ErrInvalid, kind)
	}
	return nil
}

// newWakeID returns an id that was never used before.
func newWakeID() string { return "w_" + rand.Text() }

// Report is a worker's message about its wake.
type Report struct {
	Token      string
	WakeID     string
	Generation uint64
	Acks       []Ack
	Done       bool

	// These and Ack.Closed are ignored unless the claim has named the Extension.
	Attempts []AttemptAt // applied after the acks
	// List asks for more work, and says that the running attempts are all that the worker handles.
	// It is ignored with Done.
	List bool
	// KeepSkipped keeps Done from ending reports of skipped bytes, because the worker acknowledges
	// those that it has handled.
	KeepSkipped bool
}

// Progress is the result of a Report.
type Progress struct {
	NextWake bool     // another wake follows
	Stale    []string // streams whose attempts were not recorded
	List     *List    // nil unless the report has asked for a list
	Expired  []Loss   // streams whose expiry this report has found; needs the Extension
}

// Ack is the offset up to which a stream is processed.
type Ack struct {
	Stream string
	Offset string
	Closed bool // the stream's close is processed too
}

// Ack applies a pull-wake worker's acks, and extends its lease or, if it is done, ends it. Errors
// wrap ErrNotFound, ErrTooFast, keys.ErrTokenInvalid, keys.ErrTokenExpired, wake.ErrFenced,
// wake.ErrInvalidOffset or wake.ErrInvalid; none of them moves a cursor.
func (l leases) Ack(ctx context.Context, id string, r Report) (Progress, error) {
	return l.report(ctx, id, wake.PullWake, r, r.Done)
}

// Callback is Ack for a webhook's endpoint. It returns true if another wake follows.
func (l leases) Callback(ctx context.Context, id string, r Report) (nextWake bool, err error) {
	p, err := l.report(ctx, id, wake.Webhook, r, r.Done)
	return p.NextWake, err
}

// Release ends a pull-wake worker's lease without an ack. Errors are those of Ack.
func (l leases) Release(ctx context.Context, id string, r Report) error {
	_, err := l.report(ctx, id, wake.PullWake, Report{Token: r.Token, WakeID: r.WakeID, Generation: r.Generation, Done: true}, false)
	return err
}

// errWait ends a change whose report must wait for the limit.
var errWait = errors.New("the report waits for its turn")

// report checks the token first: without one, nobody learns which subscriptions exist. Only the
// holder of the lease counts toward the limit, with each commit that it attempts.
func (l leases) report(ctx context.Context, id string, kind wake.Kind, r Report, urgent bool) (p Progress, err error) {
	grant, err := l.buckets.verify(ctx, id, r.Token)
	if err != nil {
		return Progress{}, err
	}
	var committed func()
	var wait time.Duration // time until the report's reserved turn
	stage := func(d *draft) (err error) {
		if err := cmp.Or(expect(d.Head, kind), authorize(d.Head, grant, r)); err != nil {
			return err
		}
		if wait == 0 {
			if wait, err = l.inbox.reserveReport(id, urgent || d.Head.NeedsRenewal(l.options.now())); wait > 0 || err != nil {
				return cmp.Or(err, errWait)
			}
		}
		wait = 0
		extended := d.Head.Extended()
		if p, committed, err = l.apply(ctx, d, r); extended {
			p.Expired = presentLosses(d)
		}
		return err
	}
	for {
		switch tried, err := l.update(ctx, id, stage); {
		case err == nil:
			committed()
			return p, nil
		case tried:
			l.inbox.changed(id)
			return Progress{}, err
		case err != errWait:
			return Progress{}, err
		}
		if err := backoff.Sleep(ctx, wait); err != nil {
			return Progress{}, err
		}
	}
}

// apply stages a worker's report. The caller runs committed after the commit.
func (l leases) apply(ctx context.Context, d *draft, r Report) (p Progress, committed func(), err error) {
	if !d.Head.Extended() {
		r.Attempts, r.List, r.KeepSkipped = nil, false, false
	}
	var v survey
	r.List = r.List && !r.Done
	if r.List {
		v, d.Head.Listed = l.inbox.survey(d.Head), true // before any tail is read
		v.narrow(r.streams(), l.options.now())
	}
	if _, err := d.read(ctx, r.streams()); err != nil {
		return p, nil, err
	}
	if err := stageAcks(ctx, d, r.Acks); err != nil {
		return p, nil, err
	}
	for _, a := range r.Attempts {
		offset, err := stream.ParseOffset(a.Offset)
		if err != nil {
			return p, nil, fmt.Errorf("%w: %w", wake.ErrInvalidOffset, err)
		}
		if !d.Record(wake.NormalisePath(a.Stream), offset, a.stored(l.options.now())) {
			p.Stale = append(p.Stale, a.Stream)
		}
	}
	committed = func() { l.inbox.changed(d.Head.ID) }
	switch {
	case r.Done:
		end := finish
		if r.KeepSkipped {
			end = endWake
		}
		if err = end(ctx, d); err == nil && d.Head.Phase != wake.Waking {
			err = l.wakeForUnlinked(ctx, d)
		}
		p.NextWake = d.Head.Phase == wake.Waking
		return p, committed, err
	case r.List:
		d.Changed = true
		p.List, committed, err = l.listWork(ctx, d, v, r.Attempts)
	case d.Head.Config.Type == wake.PullWake:
		committed = func() { l.inbox.renewed(d.Head.ID) }
	}
	d.Set(d.Head.Renew(l.options.now()))
	return p, committed, err
}

// streams returns the streams that a report names.
func (r Report) streams() (in state.Dirty) {
	for _, ack := range r.Acks {
		in.Add(wake.NormalisePath(ack.Stream))
	}
	for _, attempt := range r.Attempts {
		in.Add(wake.NormalisePath(attempt.Stream))
	}
	return in
}

// wakeForUnlinked stages a wake for streams that have waited for room or were created during the
// lease. The next reconciliation would do so too, but after the worker was told that no wake
// follows.
func (l leases) wakeForUnlinked(ctx context.Context, d *draft) error {
	before := d.Head.Links
	if err := catchUp(ctx, d); err != nil || d.Head.Links == before {
		return err
	}
	views, err := readViews(ctx, d, state.Dirty{Scope: state.Linked})
	d.WakeIfPending(views, d.store.options.now(), newWakeID())
	return err
}

// authorize checks that the token's grant and the report belong to the current wake.
func authorize(head wake.Subscription, grant keys.Grant, r Report) error {
	if grant.Subscription != head.ID {
		return keys.ErrTokenInvalid
	}
	return cmp.Or(head.Fence(grant.Generation, grant.WakeID), head.Fence(r.Generation, r.WakeID))
}

// stageAcks stages acks whose links and tails have been read. It returns the error of the first one
// that is refused.
func stageAcks(ctx context.Context, d *draft, acks []Ack) error {
	var unlinked []string
	for _, ack := range acks {
		path := wake.NormalisePath(ack.Stream)
		if _, err := nameOf(d.Head, path); err != nil || !d.MayBeMarked(path) {
			continue
		}
		if _, ok := d.Links.Get(path); !ok {
			unlinked = append(unlinked, path)
		}
	}
	if err := d.readUnlinked(ctx, unlinked); err != nil {
		return err
	}
	var checks errgroup.Group // concurrent, because each may ask another node
	checks.SetLimit(checksAtOnce)
	errs := make([]error, len(acks))
	var refusal error
	for i, ack := range acks {
		var check func() error
		if check, refusal = stageAck(ctx, d, ack); check != nil {
			checks.Go(func() error { errs[i] = check(); return nil })
		}
		if refusal != nil {
			break
		}
	}
	_ = checks.Wait()
	return cmp.Or(cmp.Or(errs...), refusal)
}

// checksAtOnce limits the concurrent calls of Streams.Check for one report. Each may hold a piece
// of a page.
const checksAtOnce = 256

// stageAck stages an ack. If its offset may lie inside a message, it returns a check, which does
// not use the draft.
func stageAck(ctx context.Context, d *draft, ack Ack) (check func() error, err error) {
	offset, err := stream.ParseOffset(ack.Offset)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wake.ErrInvalidOffset, err)
	}
	path := wake.NormalisePath(ack.Stream)
	if _, ok := d.Links.Get(path); !ok && d.MayBeMarked(path) {
		// An earlier ack may have dropped the link.
		if err := d.readUnlinked(ctx, []string{path}); err != nil {
			return nil, err
		}
	}
	inJSON, err := d.Ack(path, offset, ack.Closed, d.store.options.now())
	if name := d.Tails[path].Name; inJSON {
		check = func() error { return checkOffset(ctx, d.store.streams, name, offset) }
	}
	return check, err
}

// checkOffset refuses an offset inside a JSON message.
func checkOffset(ctx context.Context, streams Streams, name stream.Name, offset stream.Offset) error {
	switch err := streams.Check(ctx, name, offset); {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone), errors.Is(err, stream.ErrForeignOffset):
		// The stream was deleted after its tail was read. The cursor is that of the deleted stream,
		// so moving it does no harm.
		return nil
	case errors.Is(err, stream.ErrTrimmed):
		return nil // since the worker read it; the next wake skips to a message that is left
	case errors.Is(err, stream.ErrOffset):
		return fmt.Errorf("%w: %w", wake.ErrInvalidOffset, err)
	default:
		return err
	}
}
