package subscription

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/base/backoff"
	"ursula/core/stream"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/wake"
)

// StreamView is a linked stream as workers see it.
type StreamView struct {
	Path    string `json:"path"`
	Type    string `json:"link_type"`
	Acked   string `json:"acked_offset"`
	Tail    string `json:"tail_offset"`
	Pending bool   `json:"has_pending"`
	Skipped uint64 `json:"skipped_bytes,omitempty"`

	Closed  bool     `json:"closed,omitempty"` // like Attempt, only with the Extension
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
}

// Claim gives the lease of a pull-wake subscription to a worker. Errors wrap
// ErrNotFound, wake.ErrInvalid, wake.ErrNoPending, wake.ErrFenced or a *wake.HeldError.
func (m *Manager) Claim(ctx context.Context, id, worker string, terms Terms) (Claim, error) {
	if worker == "" || len(worker) > MaxWorker {
		return Claim{}, fmt.Errorf("%w: worker must have 1 to %d bytes", wake.ErrInvalid, MaxWorker)
	}
	var claim Claim
	var refusal error
	err := m.change(ctx, id, func(d *draft) (err error) {
		claim, err = m.claim(ctx, d, worker, terms)
		if refusal = nil; errors.Is(err, wake.ErrNoPending) {
			refusal, err = err, nil
			if d.head.Phase != wake.Idle { // it is over all the same, and must not keep the next one away
				d.set(d.head.Done())
			}
		}
		return err
	})
	return claim, errors.Join(err, refusal)
}

func (m *Manager) claim(ctx context.Context, d *draft, worker string, terms Terms) (Claim, error) {
	if err := expect(d.head, wake.PullWake); err != nil {
		return Claim{}, err
	}
	if terms.WakeID != "" && d.extended() {
		return m.reissue(ctx, d.head, worker, terms.WakeID)
	}
	wakeID := newWakeID()
	if _, err := d.head.Claim(m.now(), worker, wakeID); err != nil { // before any stream is read
		return Claim{}, err
	}
	lease, err := d.agree(terms)
	if err == nil {
		err = m.catchUp(ctx, d)
	}
	if err != nil {
		return Claim{}, err
	}
	views, err := d.views(ctx, dirty{scope: linked})
	if err == nil {
		err = m.confirmBucket(ctx, d.head)
	}
	if err != nil {
		return Claim{}, err
	}
	if _, pending := wake.FirstPending(views); !pending {
		return Claim{}, wake.ErrNoPending
	}
	head, err := d.head.Claim(m.now(), worker, wakeID)
	if err != nil {
		return Claim{}, err
	}
	head.Lease = lease
	d.set(head.Renew(m.now()))
	d.stamp(views)
	claim := Claim{WakeID: head.WakeID, Generation: head.Generation, LeaseTTL: head.LeaseTTL()}
	if head.Extended() {
		claim.Streams, claim.Extensions = presentExtended(views, m.now()), []string{Extension}
	} else {
		claim.Streams = present(views)
	}
	claim.Token, err = m.token(ctx, head)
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
	Attempts    []AttemptAt // applied after the acks
	List        bool        // the running attempts are all that the worker handles, and it asks for more; ignored with Done
	KeepSkipped bool        // Done ends no report of skipped bytes, because the worker acknowledges those that it has handled
}

// Progress is the result of a Report.
type Progress struct {
	NextWake bool     // another wake follows
	Stale    []string // streams whose attempts were not recorded
	List     *List    // if the report has asked for it
}

// Ack is the offset up to which a stream is processed.
type Ack struct {
	Stream string
	Offset string
	Closed bool // so is its close
}

// Ack applies a pull-wake worker's acks, and extends its lease or, if it is done, ends
// it. Errors wrap ErrNotFound,
// ErrTooFast, keys.ErrTokenInvalid, keys.ErrTokenExpired, wake.ErrFenced, wake.ErrInvalidOffset or
// wake.ErrInvalid; none of them moves a cursor.
func (m *Manager) Ack(ctx context.Context, id string, r Report) (Progress, error) {
	return m.report(ctx, id, wake.PullWake, r, r.Done)
}

// Callback is Ack for a webhook's endpoint. It returns true if another wake follows.
func (m *Manager) Callback(ctx context.Context, id string, r Report) (nextWake bool, err error) {
	p, err := m.report(ctx, id, wake.Webhook, r, r.Done)
	return p.NextWake, err
}

// Release ends a pull-wake worker's lease without an ack. Errors are those of
// Ack.
func (m *Manager) Release(ctx context.Context, id string, r Report) error {
	_, err := m.report(ctx, id, wake.PullWake, Report{
		Token: r.Token, WakeID: r.WakeID, Generation: r.Generation, Done: true,
	}, false)
	return err
}

// errWait ends a change whose report must wait for the limit.
var errWait = errors.New("the report waits for its turn")

// report checks the token first: without one, nobody learns which subscriptions exist. Only the holder of the lease counts
// toward the limit, with each commit that it attempts.
func (m *Manager) report(ctx context.Context, id string, kind wake.Kind, r Report, urgent bool) (p Progress, err error) {
	grant, err := m.verify(ctx, id, r.Token)
	if err != nil {
		return Progress{}, err
	}
	var committed func()
	var wait time.Duration // for the turn that it has reserved
	stage := func(d *draft) (err error) {
		if err := cmp.Or(expect(d.head, kind), authorize(d.head, grant, r)); err != nil {
			return err
		}
		if wait == 0 {
			if wait, err = m.reserveReport(id, urgent || d.head.NeedsRenewal(m.now())); wait > 0 || err != nil {
				return cmp.Or(err, errWait)
			}
		}
		wait = 0
		p, committed, err = m.apply(ctx, d, r)
		return err
	}
	for {
		switch tried, err := m.update(ctx, id, stage); {
		case err == nil:
			committed()
			return p, nil
		case tried:
			m.changed(id)
			return Progress{}, err
		case err != errWait:
			return Progress{}, err
		}
		if err := backoff.Sleep(ctx, wait); err != nil {
			return Progress{}, err
		}
	}
}

// reserveReport counts a report toward its subscription's limit, and returns how long it must wait. An urgent one neither
// waits nor is refused.
func (m *Manager) reserveReport(id string, urgent bool) (wait time.Duration, err error) {
	m.tell(func(s *scheduler) {
		e := s.entries[id]
		if e == nil { // another node drives it, and gets the following requests
			return
		}
		if e.reports == nil {
			e.reports = rate.NewLimiter(ReportsPerSecond, ReportBurst)
		}
		if urgent {
			e.reports.Allow()
			return
		}
		turn := e.reports.Reserve()
		if wait = max(turn.Delay(), time.Until(e.contended)); wait > maxReportWait {
			turn.Cancel()
			wait, err = 0, ErrTooFast
		}
	})
	return wait, err
}

// apply stages a report. The caller runs committed after the commit.
func (m *Manager) apply(ctx context.Context, d *draft, r Report) (p Progress, committed func(), err error) {
	if !d.head.Extended() {
		r.Attempts, r.List, r.KeepSkipped = nil, false, false
	}
	var v survey
	if r.List = r.List && !r.Done; r.List {
		v, d.head.Listed = m.survey(d.head), true // before any tail is read
		v.narrow(r.streams(), m.now())
	}
	if _, err := d.known(ctx, r.streams()); err != nil {
		return p, nil, err
	}
	if err := d.ack(ctx, r.Acks); err != nil {
		return p, nil, err
	}
	if p.Stale, err = d.record(ctx, r.Attempts); err != nil {
		return p, nil, err
	}
	committed = func() { m.changed(d.head.ID) }
	switch {
	case r.Done:
		end := finish
		if r.KeepSkipped {
			end = endWake
		}
		if err = end(ctx, d); err == nil && d.head.Phase != wake.Waking {
			err = m.wakeForUnlinked(ctx, d)
		}
		p.NextWake = d.head.Phase == wake.Waking
		return p, committed, err
	case r.List:
		d.changed = true
		p.List, committed, err = m.listWork(ctx, d, v, r.Attempts)
	case d.head.Config.Type == wake.PullWake:
		committed = func() { m.renewed(d.head.ID) }
	}
	d.set(d.head.Renew(m.now()))
	return p, committed, err
}

// streams returns the streams that a report names.
func (r Report) streams() (in dirty) {
	for _, ack := range r.Acks {
		in.add(wake.NormalisePath(ack.Stream))
	}
	for _, attempt := range r.Attempts {
		in.add(wake.NormalisePath(attempt.Stream))
	}
	return in
}

// verify returns the content of a token that the subscription's bucket has issued.
func (m *Manager) verify(ctx context.Context, id, token string) (keys.Grant, error) {
	bucket, _ := stream.CutSubscriptionID(id)
	ring, err := m.currentKeys(ctx, bucket)
	switch {
	case errors.Is(err, stream.ErrNoBucket):
		return keys.Grant{}, keys.ErrTokenInvalid
	case err != nil:
		return keys.Grant{}, err
	}
	return ring.Verify(ctx, token, m.options.Now())
}

// wakeForUnlinked stages a wake for streams that have waited for room or were created during the lease. The next
// reconciliation would do so too, but after the worker was told that no wake follows.
func (m *Manager) wakeForUnlinked(ctx context.Context, d *draft) error {
	before := d.head.Links
	if err := m.catchUp(ctx, d); err != nil || d.head.Links == before {
		return err
	}
	views, err := d.views(ctx, dirty{scope: linked})
	d.wakeIfPending(views)
	return err
}

// authorize checks that the token's grant and the report belong to the current wake.
func authorize(head wake.Subscription, grant keys.Grant, r Report) error {
	if grant.Subscription != head.ID {
		return keys.ErrTokenInvalid
	}
	if err := head.Fence(grant.Generation, grant.WakeID); err != nil {
		return err
	}
	return head.Fence(r.Generation, r.WakeID)
}

// ack stages all acks.
func (d *draft) ack(ctx context.Context, acks []Ack) error {
	for _, ack := range acks {
		offset, err := stream.ParseOffset(ack.Offset)
		if err != nil {
			return fmt.Errorf("%w: %w", wake.ErrInvalidOffset, err)
		}
		if err := d.ackOne(ctx, wake.NormalisePath(ack.Stream), offset, ack.Closed && d.head.Extended()); err != nil {
			return err
		}
	}
	return nil
}

// ackOne stages an ack. Once the worker has asked for work, links are dropped, replaced and moved during its lease, perhaps by the
// request that it now repeats. So its outdated acks are no error.
func (d *draft) ackOne(ctx context.Context, path string, offset stream.Offset, closed bool) error {
	link, ok, err := d.link(ctx, path)
	if err != nil || !ok && d.head.Listed {
		return err
	}
	if !ok {
		return d.ackFinished(ctx, path, offset)
	}
	info, exists, err := d.tail(ctx, path)
	if err != nil || link.Void(offset, info, exists) {
		return err // the stream that was worked on is gone, and its cursor with it
	}
	if d.head.Listed && link.Passed(offset, info, exists) {
		return nil
	}
	view, ok := d.view(link, info, exists)
	if !ok {
		return fmt.Errorf("%w: %q does not exist any more", wake.ErrInvalidOffset, path)
	}
	acked, err := view.Ack(offset)
	if err != nil {
		return err
	}
	if info.JSON && acked.Acked.Position < info.Tail {
		err = d.streams.Check(ctx, info.Name, offset)
	}
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone), errors.Is(err, stream.ErrForeignOffset):
		// It was deleted after its tail was read. The cursor is that of the deleted stream, so moving it does no harm.
	case errors.Is(err, stream.ErrTrimmed): // since the worker read it; the next wake skips to a message that is left
	case errors.Is(err, stream.ErrOffset):
		return fmt.Errorf("%w: %w", wake.ErrInvalidOffset, err)
	case err != nil:
		return err
	}
	if closed && (!info.Closed || acked.Acked.Position != info.Tail) {
		return fmt.Errorf("%w: %s is not the tail of a closed stream %q", wake.ErrInvalidOffset, offset, path)
	}
	view.Link = acked
	if view.CloseAcked = view.CloseAcked || closed; view.Pending() {
		view.Since = d.now() // so streams with a backlog take turns
	}
	if d.put(view.Link); acked.Acked != link.Acked {
		d.head.Since = 0
	}
	return nil
}

// ackFinished accepts the repeated ack of a stream whose link a mark has replaced.
func (d *draft) ackFinished(ctx context.Context, path string, offset stream.Offset) error {
	if d.head.Blocks > 0 && d.head.Config.Selects(path) && wake.CheckPath(path) == nil {
		if _, err := d.unlinked(ctx, []string{path}); err != nil {
			return err
		}
		info := d.tails[path]
		if link, needed := d.finished.blocks.Link(path, info); !needed && info.Closed {
			_, err := wake.View{Link: link, Info: info}.Ack(offset)
			return err
		}
	}
	return fmt.Errorf("%w: %q is not a stream of the subscription", wake.ErrInvalidOffset, path)
}
