package subscription

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/subscription/state"
)

// inbox is how other goroutines reach the scheduler. Methods may be called concurrently.
type inbox struct {
	ctx    context.Context // context of all background work
	calls  chan func(*scheduler)
	driven atomic.Int64 // number of the scheduler's entries
	failed atomic.Int64 // number of those that cannot do their work
}

// call runs do on the scheduler's goroutine. It returns after that, or when the manager closes.
func (x *inbox) call(do func(*scheduler)) {
	done := make(chan struct{})
	select {
	case x.calls <- func(s *scheduler) { do(s); close(done) }:
		<-done
	case <-x.ctx.Done():
	}
}

// markUnsettled records that a commit may still change a subscription. The caller schedules a
// reconciliation.
func (x *inbox) markUnsettled(id string) {
	x.call(func(s *scheduler) { s.entry(id).unsettled = true })
}

// changed schedules the reconciliation of a subscription that a request or a delivery has, or may
// have, changed.
func (x *inbox) changed(id string) {
	x.call(func(s *scheduler) {
		e := s.entry(id)
		e.stalePatterns = e.shortlist != nil
		s.recheck(e)
	})
}

// renewed replaces changed after a request that has left the lease with its worker. A driver that
// knows of the lease has a timer for its earlier deadline, and checks all links when it ends.
func (x *inbox) renewed(id string) {
	x.call(func(s *scheduler) {
		if e := s.entry(id); !e.leased {
			s.recheck(e)
		}
	})
}

// unchecked returns a subscription's backlog and dirty streams, including all reports before the
// call. The backlog's listing belongs to the reconciliations.
func (x *inbox) unchecked(id string) (b state.Backlog, all state.Dirty) {
	x.call(func(s *scheduler) {
		s.collect()
		if e, ok := s.entries[id]; ok {
			b = e.backlog
			all.Merge(e.checking)
			all.Merge(e.dirty)
		}
	})
	return b, all
}

// reserveReport counts a report toward its subscription's limit, and returns how long it must wait.
// An urgent one neither waits nor is refused.
func (x *inbox) reserveReport(id string, urgent bool) (wait time.Duration, err error) {
	x.call(func(s *scheduler) {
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
		wait = max(turn.Delay(), time.Until(e.contended))
		if wait > maxReportWait {
			turn.Cancel()
			wait, err = 0, ErrTooFast
		}
	})
	return wait, err
}
