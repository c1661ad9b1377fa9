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

// A client queues its requests when its HTTP/2 connection has the maximum number of open HTTP/2 streams. A live read
// keeps its HTTP/2 stream open for up to a minute, so live reads may use only some of them, and the rest stay free for
// other requests.
const (
	// MaxStreams is the SETTINGS_MAX_CONCURRENT_STREAMS that a server of a Handler must announce.
	MaxStreams = 2000

	maxLiveStreams = 1800

	// Chromium opens at most 256 HTTP/2 streams, whatever the server announces.
	maxChromiumLiveStreams = 250

	// goAwayAfter is how long a connection refuses live reads before it sends GOAWAY. A client with a pool of
	// connections would otherwise retry on this one forever, because it appears to have free HTTP/2 streams.
	goAwayAfter = 5 * time.Second
)

// liveStreams counts the live reads of one HTTP/2 connection.
type liveStreams struct {
	open         atomic.Int64
	firstRefusal atomic.Pointer[time.Time]
}

type liveStreamsKey struct{}

// ConnContext is for http.Server.ConnContext. Without it, live reads can use up all concurrent requests that an HTTP/2
// connection allows.
func ConnContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, liveStreamsKey{}, new(liveStreams))
}

// takeLiveStream counts a live read against the limit for its HTTP/2 connection, or returns feed.ErrTooManyWaiters. The
// caller calls release on the result, which may be nil.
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
		w.Header().Set("Connection", "close") // net/http sends GOAWAY instead; open streams continue
	}
	return nil, fmt.Errorf("%w: this HTTP/2 connection has %d live reads, and its other streams are kept for other requests; "+
		"end a live read or open another connection", feed.ErrTooManyWaiters, limit)
}

func (s *liveStreams) release() {
	if s != nil {
		s.open.Add(-1)
	}
}

// isProxied reports whether a request came through a proxy. Such requests are exempt from the per-connection limit on
// live reads, because a proxy's connection carries many clients, and the proxy opens another connection when one is
// full. A client that pretends to be a proxy delays only its own requests.
func isProxied(head http.Header) bool {
	return head["X-Forwarded-For"] != nil || head["X-Forwarded-Proto"] != nil || head["Forwarded"] != nil || head["Via"] != nil
}
