package reconciler

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"ursula/control/placement"
	"ursula/core/base/ask"
	"ursula/core/base/backoff"
	"ursula/core/base/iolock"
)

const (
	// catchUpTime is how long a replica may take to get what its group had committed at a poll, and
	// still count as caught up. An orderly stop may delay appends by a second, and the other half
	// is for a leadership transfer.
	catchUpTime = 500 * time.Millisecond
	// A member that trails is asked again at times that grow fourfold, from firstRecheck to
	// catchUpTime.
	firstRecheck = catchUpTime / 64
	// lastAnswerTime is how long the answer to the last recheck may take.
	lastAnswerTime = 150 * time.Millisecond
)

// awaitTrailing gives the replicas that trail in a view catchUpTime, and returns the view with the
// outcome. The view is from a poll with the given start and reports. The wait ends early with a
// view that is good enough for the caller.
func (k *Reconciler) awaitTrailing(
	ctx context.Context, v placement.View, began time.Time, reports map[string]placement.Report, enough func(placement.View) bool,
) placement.View {
	waits := func() bool { return len(v.Trailing()) > 0 && !enough(v) }
	if time.Since(began) > catchUpTime && waits() {
		// The wait for a silent member must not count in favor of the others.
		began = time.Now()
		reports = k.fetch(ctx, slices.Sorted(maps.Keys(reports)))
		v = v.Compare(reports)
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTime+lastAnswerTime)
	defer cancel()
	polled := time.Now()
	for due := firstRecheck; due <= catchUpTime && waits(); due *= 4 {
		if backoff.Sleep(ctx, due-time.Since(polled)) != nil {
			break
		}
		v = v.Recheck(k.fetch(ctx, v.Trailing()))
	}
	if enough(v) { // a slow member must not get ahead of those that were given no time
		return v
	}
	return k.pace.Review(v, reports, began, polled)
}

// fetch returns the reports of those of the given members that answer in time. This node may be one
// of them.
func (k *Reconciler) fetch(ctx context.Context, ids []string) map[string]placement.Report {
	return ask.All(ctx, k.Timeout, ids, func(ctx context.Context, id string) (placement.Report, error) {
		if id == k.Self {
			return k.Report(), nil
		}
		return k.Peers.Report(ctx, id)
	})
}

// extraPolls are the polls outside of rounds. One runs at a time, and serves all callers that came
// before it began.
type extraPolls struct {
	begun atomic.Uint64

	mu     iolock.Mutex
	view   placement.View
	status placement.Status
}

// current returns the view and status of the last round, with log positions that were polled after
// the call began. A round's own positions cannot tell that a node may stop: a burst of appends may
// have followed, or the loop may be stuck. Members that did not answer in that round are not asked,
// so that they delay no caller.
func (k *Reconciler) current(ctx context.Context) (placement.View, placement.Status) {
	p := &k.extraPolls
	before := p.begun.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.begun.Load() > before {
		return p.view, p.status
	}
	p.begun.Add(1)
	k.mu.Lock()
	view, status := k.view, k.status
	k.mu.Unlock()
	var ids []string
	for _, m := range status.Members {
		if m.Reachable {
			ids = append(ids, m.ID)
		}
	}
	began := time.Now()
	reports := k.fetch(ctx, ids)
	p.view = k.awaitTrailing(ctx, view.Compare(reports), began, reports, func(placement.View) bool { return false })
	p.status = status.WithLag(p.view)
	for i, m := range p.view.Members {
		p.status.Members[i].Health.Unfit = m.Health.Unfit
	}
	return p.view, p.status
}

// CurrentStatus is like Status, but asks the members who has caught up now. Whatever tells an
// operator or a tool that a node may stop must use it.
func (k *Reconciler) CurrentStatus() placement.Status {
	_, status := k.current(context.Background())
	return status
}
