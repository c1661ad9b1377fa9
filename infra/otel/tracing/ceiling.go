package tracing

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// burst is how many traces of one share may start at once, so that all of a new user's first
// requests are traced.
const burst = 10

// ceiling limits the traces that a server starts to one a second. Each kind of trace has a fixed
// share of that rate, so that a flood of one kind does not displace the others.
type ceiling struct {
	sampled share // requests whose client asks for a trace
	plain   share // requests without a traceparent
	notable share // requests that were not traced, and then failed or were slow
	flushes share // background work
}

func newCeiling(now time.Time) *ceiling {
	return &ceiling{
		sampled: share{since: now, every: 2 * time.Second},
		plain:   share{since: now, every: 4 * time.Second},
		notable: share{since: now, every: 5 * time.Second},
		flushes: share{since: now, every: 20 * time.Second},
	}
}

// The position of the last digit of a traceparent's flags, and the digits in which the sampled flag
// is set.
const (
	flagsDigit    = len("00-") + 32 + len("-") + 16 + len("-0")
	sampledDigits = "13579bdf"
)

// shareOf returns the share that pays for the trace of a request, or nil if its client wants none.
// It does not parse the header, which would allocate for each request that is then refused. An
// invalid header can thus use the wrong share, but no more than a valid one can.
func (c *ceiling) shareOf(h http.Header, ignoreParent bool) *share {
	switch parent := h["Traceparent"]; {
	case ignoreParent || len(parent) == 0 || len(parent[0]) <= flagsDigit:
		return &c.plain
	case strings.IndexByte(sampledDigits, parent[0][flagsDigit]) >= 0:
		return &c.sampled
	}
	return nil
}

// share is a token bucket that holds burst tokens. A refusal only reads memory, whereas
// rate.Limiter would have all requests take one lock. A nil share has no tokens.
type share struct {
	since time.Time
	every time.Duration // time between two tokens
	full  atomic.Int64  // when the bucket is full again, in nanoseconds after since
}

// take removes a token, and reports whether there was one.
func (s *share) take(now time.Time) bool {
	if s == nil {
		return false
	}
	at, every := int64(now.Sub(s.since)), int64(s.every)
	for {
		full := s.full.Load()
		next := max(full, at) + every
		if next-at > burst*every {
			return false
		}
		if s.full.CompareAndSwap(full, next) {
			return true
		}
	}
}

// refund returns a token that was taken and not used.
func (s *share) refund() { s.full.Add(-int64(s.every)) }
