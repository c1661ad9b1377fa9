// Package delegate passes the requests that the Lambda function cannot answer to edges or nodes,
// within the size limits of its responses.
package delegate

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/message"
	"ursula/edge/lambda"
	"ursula/edge/proxy"
)

// MaxStreamed is the size of one catch-up read through the function URL. Lambda streams 200 MB at
// most.
const MaxStreamed = 190 << 20

// staleAfter is how long a read waits for other servers if the object store has a stale answer.
const staleAfter = 3 * time.Second

// OrStale returns a Func that serves a catch-up read from the object store, even if stale, when no
// other server answers. If the store has nothing, servers that were only slow get more time.
func OrStale(o httpapi.Options, from lambda.Reader) Func {
	pass := o.Elsewhere
	from.ServeStale = true
	o.Reader = from
	meanwhile := httpapi.New(o)
	o.Elsewhere = func(http.ResponseWriter, *http.Request) error { return store.ErrElsewhere }
	last := httpapi.New(o)
	return func(w http.ResponseWriter, r *http.Request) error {
		if r.Method != http.MethodGet && r.Method != http.MethodHead || proxy.IsLive(r.URL.Query()) {
			return pass(w, r)
		}
		err := pass(w, proxy.Within(r, staleAfter))
		if err == nil {
			return nil
		}
		old := last
		if errors.Is(err, proxy.ErrLate) {
			old = meanwhile
		}
		clear(w.Header()) // old sets them again
		old.ServeHTTP(w, r.WithContext(lambda.Arrived(r.Context())))
		return nil
	}
}

// RefusedReads is a policy that leaves the reads that it refuses to another server. The settings of
// a bucket may permit them, and the function does not know those.
type RefusedReads struct{ access.Policy }

// Allow implements access.Policy.
func (p RefusedReads) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := p.Policy.Allow(r, op, name)
	if err != nil && op == access.Read && !errors.Is(err, access.ErrThrottled) {
		err = store.ErrElsewhere
	}
	return grant, err
}

// Func passes a request to another server, like httpapi.Options.Elsewhere.
type Func = func(http.ResponseWriter, *http.Request) error

// AtMost lowers a request's max_bytes, if it has one, to what fits into a response.
func AtMost(bytes int64, pass Func) Func {
	return func(w http.ResponseWriter, r *http.Request) error {
		if asked, err := strconv.ParseInt(r.URL.Query().Get("max_bytes"), 10, 64); err == nil && asked > bytes {
			r = limited(r, bytes)
		}
		return pass(w, r)
	}
}

// Streamed keeps responses within MaxStreamed. If a node's page is longer, it requests a shorter
// one, which has the right next offset. Limiting every request would not work, because an edge may
// end a limited page before the tail.
func Streamed(others *proxy.Proxy) Func {
	return func(w http.ResponseWriter, r *http.Request) error {
		if !isPage(r) {
			return others.Pass(w, r)
		}
		err := others.PassIf(w, r, isStreamed)
		if errors.Is(err, proxy.ErrTooLong) {
			err = others.Pass(w, limited(r, MaxStreamed))
		}
		return err
	}
}

// isPage reports whether a request may be sent again for a shorter page. A write may not, a live
// read could miss what came between, and a read by record or of a subresource takes no limit of
// bytes.
func isPage(r *http.Request) bool {
	query := r.URL.Query()
	return r.Method == http.MethodGet && httpapi.IsStream(r.URL) && !proxy.IsLive(query) && !query.Has("record") && !query.Has("tail_records")
}

// isStreamed reports whether Lambda streams all of a response. JSON as lines has no length before
// it is written, but is shorter than its part of the stream, unless its messages get offsets.
func isStreamed(response *http.Response) bool {
	length := response.ContentLength
	if length < 0 {
		// An offset that does not parse stands for the beginning.
		from, _ := stream.ParseOffset(response.Request.URL.Query().Get("offset"))
		// Only pages have a next offset.
		next, _ := stream.ParseOffset(response.Header.Get("Stream-Next-Offset"))
		if legacy, ok := next.AsLegacy(); ok && next.Migrated() {
			next = legacy
			from, _ = from.AsLegacy()
		}
		length = int64(next.Position) - int64(from.Position)
		if strings.Contains(strings.Join(response.Header.Values("Stream-Extensions"), ","), httpapi.TokenOffsets) {
			length *= message.MaxGrowth
		}
	}
	return length <= MaxStreamed
}

// limited returns a request for at most so many bytes of a stream. Other parameters stay as they
// are written: url.Values would drop malformed ones, which the server has to refuse.
func limited(r *http.Request, bytes int64) *http.Request {
	pairs := []string{"max_bytes=" + strconv.FormatInt(bytes, 10)}
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		if one, _ := url.ParseQuery(pair); pair != "" && !one.Has("max_bytes") {
			pairs = append(pairs, pair)
		}
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = strings.Join(pairs, "&")
	return r
}
