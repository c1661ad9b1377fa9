package streamcmd

import (
	"net/http"
	"time"

	"ursula/core/streamcopy"
)

// responseTimeout ends a request that a server has received and does not answer.
const responseTimeout = 2 * time.Minute

// transport limits the wait for the header of a response, except for long-polls: the server decides
// how long those take.
type transport struct{ limited *http.Transport }

func newTransport(timeout time.Duration) transport {
	limited := http.DefaultTransport.(*http.Transport).Clone()
	limited.MaxIdleConnsPerHost, limited.ResponseHeaderTimeout = 2*streamcopy.Concurrency, timeout
	return transport{limited}
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Get("live") == "long-poll" {
		return http.DefaultTransport.RoundTrip(r)
	}
	return t.limited.RoundTrip(r)
}
