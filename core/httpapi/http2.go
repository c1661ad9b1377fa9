package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/feed"
)

// An HTTP/2 connection has a limit on open HTTP/2 streams, and at that limit a client queues its
// further requests. A live read keeps its HTTP/2 stream open for up to a minute, so many live reads
// would block all other requests. To prevent that, live reads may use only maxLiveStreams of a
// connection's MaxStreams.
const (
	// MaxStreams is the limit on concurrent HTTP/2 streams (SETTINGS_MAX_CONCURRENT_STREAMS). An
	// http.Server that serves a Handler must be configured with it.
	MaxStreams = 2000

	maxLiveStreams = 1800

	// maxChromiumLiveStreams replaces maxLiveStreams for Chromium browsers. They open at most 256
	// HTTP/2 streams on a connection, even if the server allows more.
	maxChromiumLiveStreams = 250

	// goAwayAfter is the delay before a client is told to leave an HTTP/2 connection that has too
	// many live reads. The delay starts when the server first refuses a live read on the
	// connection. After the delay, each refusal also sends GOAWAY, which makes the client use
	// another connection. Without GOAWAY, a client with a connection pool would retry on this
	// connection forever, because the connection appears to have free HTTP/2 streams.
	goAwayAfter = 5 * time.Second
)

// ReceiveWindow returns the flow control window of an HTTP/2 connection, and of each of its
// streams, for a budget of Options.InFlight. An http.Server that serves a Handler must be
// configured with it. net/http keeps that many bytes of unread bodies on the heap, whereas those of
// HTTP/1.1 stay in the kernel.
func ReceiveWindow(inFlight int64) int {
	const least, most = 64 << 10, 1 << 20 // the protocol's initial window, and net/http's default
	return int(min(max(inFlight/256/least*least, least), most))
}

// liveStreams counts the live reads of one HTTP/2 connection.
type liveStreams struct {
	open         atomic.Int64
	firstRefusal atomic.Pointer[time.Time]
}

type liveStreamsKey struct{}

// ConnContext adds a counter of live reads to a connection's context. Call it from
// http.Server.ConnContext. Without the counter, live reads can use up all concurrent requests that
// an HTTP/2 connection allows.
func ConnContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, liveStreamsKey{}, new(liveStreams))
}

// takeLiveStream counts a live read against the limit for its HTTP/2 connection. At the limit it
// returns feed.ErrTooManyWaiters. Otherwise it returns the connection's counter, or nil if no limit
// applies. When the read ends, the caller must call the counter's release method, which is safe to
// call on nil.
func takeLiveStream(w http.ResponseWriter, r *http.Request) (*liveStreams, error) {
	if r.ProtoMajor != 2 || isProxied(r.Header) {
		return nil, nil
	}
	s, _ := r.Context().Value(liveStreamsKey{}).(*liveStreams)
	if s == nil {
		return nil, nil
	}
	limit := int64(maxLiveStreams)
	if strings.Contains(r.UserAgent(), "Chrome/") {
		limit = maxChromiumLiveStreams
	}
	if s.open.Add(1) <= limit {
		return s, nil
	}
	s.release()
	now := time.Now()
	if !s.firstRefusal.CompareAndSwap(nil, &now) && now.Sub(*s.firstRefusal.Load()) >= goAwayAfter {
		// In HTTP/2, net/http turns this into GOAWAY; open streams continue.
		w.Header().Set("Connection", "close")
	}
	return nil, fmt.Errorf("%w: this HTTP/2 connection has %d live reads, and its other streams are kept for other requests; "+
		"end a live read or open another connection", feed.ErrTooManyWaiters, limit)
}

func (s *liveStreams) release() {
	if s != nil {
		s.open.Add(-1)
	}
}

// isProxied reports whether a request came through a proxy. Such requests are exempt from the
// per-connection limit on live reads, because a proxy's connection carries many clients, and the
// proxy opens another connection when one is full. The headers can be forged, but a client that
// does so can only fill its own connection, and so delay its own requests.
func isProxied(head http.Header) bool {
	return head["X-Forwarded-For"] != nil || head["X-Forwarded-Proto"] != nil || head["Forwarded"] != nil || head["Via"] != nil
}
