package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/httpapi/conns"
)

// Readiness describes a server to Handler.DismissWhileUnready. All functions are required.
type Readiness struct {
	// Unready reports whether the server fails its readiness check.
	Unready func() bool
	// Stopping reports whether the server is shutting down.
	Stopping func() bool
	// KeepsReaders reports whether a server that is unready, but not stopping, can still serve live
	// reads. It may block briefly.
	KeepsReaders func() bool
}

const (
	readinessPoll = 250 * time.Millisecond

	// dismissAfter is how long a server must be unready before the first round, so that a brief
	// reconnect to a peer disconnects no clients.
	dismissAfter = time.Second

	// The pause between two rounds doubles from firstRoundPause to longestRoundPause.
	firstRoundPause   = 5 * time.Second
	longestRoundPause = 30 * time.Second

	// A round ends one cohort of live reads after each cohortPause, so that their clients do not
	// reconnect at once.
	cohortCount = 16
	cohortPause = 125 * time.Millisecond
)

// dismisser gracefully disconnects the clients of an unready server, so that their load balancer
// routes them to another.
//
// It works in rounds. A round ends the open live reads, and marks each open connection to be closed
// after its next response. A client that reconnects to this server is kept until the next round,
// because the load balancer may have no healthier server.
type dismisser struct {
	round atomic.Pointer[time.Time] // when the last round began; nil while the server is ready
	// stopping means that every connection is closed after its next response, however new it is.
	stopping atomic.Bool

	cohorts atomic.Pointer[cohorts] // the cohorts that new live reads join
	joined  atomic.Uint32
	all     context.Context // parent of all cohorts
	endAll  context.CancelFunc
}

// cohorts partitions the live reads that began between two rounds into batches that are canceled
// together.
type cohorts [cohortCount]struct {
	ctx context.Context
	end context.CancelFunc
}

func newDismisser() *dismisser {
	d := new(dismisser)
	d.all, d.endAll = context.WithCancel(context.Background())
	d.renewCohorts()
	return d
}

func (d *dismisser) renewCohorts() (previous *cohorts) {
	next := new(cohorts)
	for i := range next {
		next[i].ctx, next[i].end = context.WithCancel(d.all)
	}
	return d.cohorts.Swap(next)
}

// join assigns a new live read to a cohort. The returned context is canceled when the read is
// dismissed.
func (d *dismisser) join() context.Context {
	return d.cohorts.Load()[d.joined.Add(1)%cohortCount].ctx
}

// closeIfDismissed sets "Connection: close" if the connection is dismissed. In HTTP/2, net/http
// turns that into GOAWAY, and open streams continue.
func (d *dismisser) closeIfDismissed(response http.Header, r *http.Request) {
	if round := d.round.Load(); d.stopping.Load() || round != nil && !conns.From(r.Context()).AcceptedAfter(*round) {
		response.Set("Connection", "close")
	}
}

// run implements Handler.DismissWhileUnready.
func (d *dismisser) run(ctx context.Context, server Readiness) {
	// next is the earliest time of the next round. It is kept after a recovery, so that flapping
	// cannot cause back-to-back rounds.
	var next time.Time
	ready, pause := time.Now(), firstRoundPause
	for backoff.Sleep(ctx, readinessPoll) == nil {
		switch now := time.Now(); {
		case server.Stopping() && !d.stopping.Swap(true):
			pause, next = 2*firstRoundPause, now.Add(firstRoundPause)
			d.endLiveReads(ctx)
		case !server.Unready():
			if round := d.round.Swap(nil); round != nil {
				next = round.Add(firstRoundPause)
			}
			ready, pause = now, firstRoundPause
		case now.Sub(ready) > dismissAfter && !now.Before(next):
			d.round.Store(&now)
			pause, next = min(2*pause, longestRoundPause), now.Add(pause)
			if server.Stopping() || !server.KeepsReaders() {
				d.endLiveReads(ctx)
			}
		}
	}
}

// endLiveReads gradually ends the live reads that are open now. If ctx ends, it ends the rest at
// once.
func (d *dismisser) endLiveReads(ctx context.Context) {
	for _, c := range d.renewCohorts() {
		c.end()
		_ = backoff.Sleep(ctx, cohortPause)
	}
}

// stop implements Handler.DismissAll.
func (d *dismisser) stop() {
	d.stopping.Store(true)
	d.endAll()
}
