package breaker

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

const (
	mostFailures = 3                // in a row, until calls are refused
	longestPause = 15 * time.Second // between probes
)

// health says whether calls may be sent to the store.
type health struct {
	log *slog.Logger

	mu       sync.Mutex
	spell    *spell
	failures int       // in a row
	since    time.Time // of the first of them

	// While calls are refused:
	refusal error // nil at other times
	pauses  backoff.Backoff
	probeAt time.Time
	probing bool
}

// spell is a time in which calls are sent, or one in which they are refused. The outcome of
// a call counts in the spell in which the call began: what a call from before an outage says
// late is no news.
type spell struct {
	over    chan struct{} // closed at its end
	refusal error         // of the calls that still wait then
}

func newSpell() *spell { return &spell{over: make(chan struct{})} }

// admit returns the present spell, or the refusal of a call. While calls are refused, one
// call at a time is admitted as a probe.
func (h *health) admit(now time.Time) (s *spell, probe bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refusal == nil {
		return h.spell, false, nil
	}
	if h.probing || now.Before(h.probeAt) {
		return nil, false, h.refusal
	}
	h.probing = true
	return h.spell, true, nil
}

// note counts the outcome of a call that began in s.
func (h *health) note(s *spell, v verdict, err error) {
	h.mu.Lock()
	changed, since := s == h.spell && h.count(v, err), h.since
	h.mu.Unlock()
	switch {
	case changed && v == answers:
		h.log.Info("object store: it answers again", "after", time.Since(since).Round(time.Second))
	case changed:
		h.log.Warn("object store: unavailable; calls fail at once until it answers", "error", err)
	}
}

// count reports whether another spell begins.
func (h *health) count(v verdict, err error) bool {
	h.probing = false
	before := h.refusal
	switch v {
	case answers:
		h.failures, h.refusal = 0, nil
		h.pauses.Reset()
	case fails:
		h.fail(time.Now(), err)
	}
	if (before == nil) == (h.refusal == nil) {
		return false
	}
	h.spell.refusal = h.refusal
	close(h.spell.over)
	h.spell = newSpell()
	return true
}

func (h *health) fail(now time.Time, err error) {
	if h.failures++; h.failures == 1 {
		h.since = now
	}
	if h.failures >= mostFailures {
		h.refusal = fmt.Errorf("%w since %s: %v", objstore.ErrUnavailable, h.since.UTC().Format(time.RFC3339), err)
		h.probeAt = now.Add(h.pauses.Next())
	}
}
