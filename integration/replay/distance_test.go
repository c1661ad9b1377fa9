package replay

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// The model of S3, for each request.
const (
	firstByte      = 30 * time.Millisecond
	bytesPerSecond = 80e6
)

// request is a read of the object store.
type request struct {
	path       string
	begun, end time.Time // end is when its last bytes were sent, and zero if none were
	bytes      int
	open       bool
}

func isCold(path string) bool { return strings.HasSuffix(path, ".cold") }

// distance delays and logs reads of the object store. Its zero value only logs them.
type distance struct {
	mu       sync.Mutex
	slowdown float64 // multiplies the model's times
	log      []*request
}

// reset sets the slowdown, and returns the requests since the last reset.
func (d *distance) reset(slowdown float64) (log []request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, r := range d.log {
		log = append(log, *r)
	}
	d.slowdown, d.log = slowdown, nil
	return log
}

// quiet reports whether no read of a cold object has been open for some time.
func (d *distance) quiet(since time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !slices.ContainsFunc(d.log, func(r *request) bool { return isCold(r.path) && (r.open || r.end.After(since)) })
}

// serve is an s3proxy.Fault.
func (d *distance) serve(w http.ResponseWriter, r *http.Request, store http.Handler) {
	logged := &request{path: r.URL.Path, begun: time.Now(), open: true}
	d.mu.Lock()
	d.log = append(d.log, logged)
	slowdown := d.slowdown
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		logged.open = false
	}()
	// The times count from the request's arrival, so they include those of the real server.
	store.ServeHTTP(pacedWriter{w, func(n int) {
		due := float64(firstByte) + float64(logged.bytes+n)/bytesPerSecond*float64(time.Second)
		if harness.Sleep(r.Context(), time.Until(logged.begun.Add(time.Duration(slowdown*due)))) {
			d.mu.Lock()
			defer d.mu.Unlock()
			logged.bytes, logged.end = logged.bytes+n, time.Now()
		}
	}}, r)
}

// pacedWriter calls pace with the number of bytes that it is about to send.
type pacedWriter struct {
	http.ResponseWriter
	pace func(n int)
}

func (w pacedWriter) WriteHeader(status int) {
	w.pace(0)
	w.ResponseWriter.WriteHeader(status)
}

func (w pacedWriter) Write(p []byte) (int, error) {
	w.pace(len(p))
	return w.ResponseWriter.Write(p)
}

func (w pacedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// waves returns the length of the longest chain of requests that do not overlap, among those that
// had ended when the client had everything.
func waves(log []request, finished time.Time) (count int) {
	var last time.Time
	for _, r := range slices.SortedFunc(slices.Values(log), func(a, b request) int { return a.end.Compare(b.end) }) {
		if !r.end.IsZero() && !r.end.After(finished) && !r.begun.Before(last) {
			count, last = count+1, r.end
		}
	}
	return count
}

func TestWaves(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	span := func(from, to int64) request { return request{begun: at(from), end: at(to)} }
	for name, c := range map[string]struct {
		log  []request
		want int
	}{
		"in turn":            {[]request{span(3, 4), span(1, 2), span(2, 3)}, 3},
		"together":           {[]request{span(1, 4), span(2, 4), span(3, 5)}, 1},
		"beside a long one":  {[]request{span(1, 9), span(2, 3), span(4, 5)}, 2},
		"not waited for":     {[]request{span(1, 2), span(3, 11)}, 1},
		"without a response": {[]request{{begun: at(1)}}, 0},
	} {
		if got := waves(c.log, at(10)); got != c.want {
			t.Errorf("%s: %d waves, want %d", name, got, c.want)
		}
	}
}
