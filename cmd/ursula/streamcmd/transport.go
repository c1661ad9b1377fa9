package streamcmd

import (
	"net/http"
	"time"

	"ursula/cmd/ursula/streamcmd/streamcopy"
)

// responseTimeout ends an SSE request that a server has received and does not answer.
const responseTimeout = 2 * time.Minute

// transport limits the wait for the header of an SSE response. The client limits all others except
// those of long-polls, and allows for uploads that are still on their way.
type transport struct{ events, others *http.Transport }

func newTransport(timeout time.Duration) transport {
	others := http.DefaultTransport.(*http.Transport).Clone()
	others.MaxIdleConnsPerHost = 2 * streamcopy.Concurrency
	// Only a ping finds a dead HTTP/2 connection while a long-poll waits on it.
	others.HTTP2 = &http.HTTP2Config{SendPingTimeout: responseTimeout / 2, PingTimeout: responseTimeout / 2}
	events := others.Clone()
	events.ResponseHeaderTimeout = timeout
	return transport{events, others}
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Get("live") == "sse" {
		return t.events.RoundTrip(r)
	}
	return t.others.RoundTrip(r)
}
