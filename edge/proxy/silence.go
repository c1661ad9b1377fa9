package proxy

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"ursula/core/base/backoff"
)

const (
	// maxSilence is how long a server may take to begin a response, or to continue it. It is longer
	// than the slowest write takes, and shorter than a load balancer waits.
	maxSilence = 50 * time.Second
	// probeTimeout is how long a silent server may take to answer a probe.
	probeTimeout = 3 * time.Second
)

// IsLive reports whether a query is that of a live read.
func IsLive(query url.Values) bool { return cmp.Or(query.Get("live"), "false") != "false" }

// watchdog cancels a request whose server is silent. The server's settings decide how long a live
// read is silent, so that goes on while the server answers probes.
type watchdog struct {
	request   *http.Request
	cancel    context.CancelCauseFunc // cancels the request
	transport http.RoundTripper
}

// start begins a wait for the server, which stop ends.
func (w watchdog) start() (stop func()) {
	ctx, cancel := context.WithCancel(w.request.Context())
	timer := time.AfterFunc(maxSilence, func() {
		for IsLive(w.request.URL.Query()) && w.probe(ctx) {
			if backoff.Sleep(ctx, maxSilence) != nil {
				return
			}
		}
		if ctx.Err() == nil {
			w.cancel(ErrLate)
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// probe reports whether the server answers another request.
func (w watchdog) probe(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	probe := &http.Request{
		Method: http.MethodGet,
		URL:    w.request.URL.ResolveReference(&url.URL{Path: "/healthz"}),
		Header: http.Header{"Via": {"1.1 " + Name}},
	}
	response, err := w.transport.RoundTrip(probe.WithContext(ctx))
	if err != nil {
		return false
	}
	_ = response.Body.Close()
	return !isUnavailable(response.StatusCode)
}

// watched is a response body whose reads fail when its server falls silent.
type watched struct {
	io.ReadCloser
	watchdog watchdog
}

// Read implements io.Reader.
func (w watched) Read(p []byte) (int, error) {
	stop := w.watchdog.start()
	defer stop()
	return w.ReadCloser.Read(p)
}
