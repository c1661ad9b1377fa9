package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"ursula/core/base/ask"
)

var errNone = errors.New("no other server is known")

// servers is a RoundTripper that asks servers in turn, beginning with the one that answered last. A
// read goes on to the next if one fails or is late, and a write only if it was not sent.
type servers struct {
	bases     []*url.URL
	transport http.RoundTripper
	// last is the index of the server that answered last, or of the one after a server that failed.
	last atomic.Int32
}

// RoundTrip implements http.RoundTripper. The context of r must end once the caller is done, to
// free responses that came second.
func (s *servers) RoundTrip(r *http.Request) (*http.Response, error) {
	within, _ := r.Context().Value(withinKey{}).(time.Duration)
	ctx := r.Context()
	if within > 0 || !IsLive(r.URL.Query()) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, cmp.Or(within, maxSilence), ErrLate)
		defer cancel()
	}
	patience := ask.OneAtATime
	if isRead(r) {
		patience = ask.HedgeDelay
	}
	first, count := int(s.last.Load()), len(s.bases)
	responses, failures := make([]*http.Response, count), make([]error, count)
	var asking atomic.Int32
	i := ask.First(ctx, patience, count, func(ctx context.Context, i int) bool {
		asking.Add(1)
		responses[i], failures[i] = s.send(ctx, r, s.bases[(first+i)%count])
		if asking.Add(-1) > 0 && failures[i] == nil && responses[i].StatusCode == http.StatusTooManyRequests {
			// An idle long-poll is always hedged; keep waiting for the server that has accepted it.
			return false
		}
		return failures[i] == nil || !maySendAgain(r, failures[i])
	})
	if i != ask.Nobody {
		next := first + i
		if failures[i] != nil || responses[i].StatusCode == http.StatusServiceUnavailable {
			// The server may be cut off from the others.
			next++
		}
		s.last.Store(int32(next % count))
		return responses[i], failures[i]
	}
	return nil, cmp.Or(context.Cause(ctx), errors.Join(failures...), errNone)
}

// send sends a copy of the request, because the transport consumes the body. Canceling waiting
// aborts only the wait for the header.
func (s *servers) send(waiting context.Context, r *http.Request, to *url.URL) (_ *http.Response, err error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	keep := context.AfterFunc(waiting, func() { cancel(context.Cause(waiting)) })
	defer keep()
	r = r.Clone(ctx)
	r.URL.Scheme, r.URL.Host = to.Scheme, to.Host
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	silence := watchdog{r, cancel, s.transport}
	stop := silence.start()
	response, err := s.transport.RoundTrip(r)
	stop()
	switch {
	case err != nil:
	case !keep():
		err = context.Cause(waiting)
	case isRead(r) && isUnavailable(response.StatusCode):
		err = fmt.Errorf("status %d", response.StatusCode)
	default:
		response.Body = watched{response.Body, silence}
		return response, nil
	}
	if response != nil {
		_ = response.Body.Close()
	}
	return nil, fmt.Errorf("%s: %w", to.Host, err)
}

// isUnavailable reports whether a status is that of a load balancer without servers, or of a node
// that is cut off from the others.
func isUnavailable(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// maySendAgain reports whether another server may get a request: it changes nothing, or no server
// has seen it. Producer headers are no exception, because the proxy does not know which requests
// they deduplicate.
func maySendAgain(r *http.Request, err error) bool {
	connecting := new(net.OpError)
	return isRead(r) || errors.As(err, &connecting) && connecting.Op == "dial"
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }
