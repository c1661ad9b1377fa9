package main

import (
	"errors"
	"net/http"
	"strconv"

	"ursula/core/httpapi"
	"ursula/core/stream"
	"ursula/edge/proxy"
)

// elsewhere has another server answer, like httpapi.Options.Elsewhere.
type elsewhere = func(http.ResponseWriter, *http.Request) error

// atMost has other servers send no more of a stream than fits into a response, if the client has set a limit.
func atMost(bytes int64, pass elsewhere) elsewhere {
	return func(w http.ResponseWriter, r *http.Request) error {
		if asked, err := strconv.ParseInt(r.URL.Query().Get("max_bytes"), 10, 64); err == nil && asked > bytes {
			r = limited(r, bytes)
		}
		return pass(w, r)
	}
}

// streamed has other servers answer with what Lambda streams. The pages of a node may be longer: then it is asked for a shorter one, where it
// says how the stream goes on. To ask all for a limited page would not do, because an edge may end that before the tail.
func streamed(others *proxy.Proxy) elsewhere {
	return func(w http.ResponseWriter, r *http.Request) error {
		if !isPage(r) {
			return others.Pass(w, r)
		}
		err := others.PassIf(w, r, isStreamed)
		if errors.Is(err, proxy.ErrTooLong) {
			err = others.Pass(w, limited(r, maxStreamed))
		}
		return err
	}
}

// isPage reports whether a request may be sent again for a shorter page. A write may not, a live read could miss what came between, and a read
// by record or of a subresource takes no limit of bytes.
func isPage(r *http.Request) bool {
	query := r.URL.Query()
	return r.Method == http.MethodGet && httpapi.IsStream(r.URL) && !query.Has("live") && !query.Has("record") && !query.Has("tail_records")
}

// isStreamed reports whether Lambda streams all of a response. JSON as lines has no length before it is written, but is shorter than its part of
// the stream.
func isStreamed(response *http.Response) bool {
	length := response.ContentLength
	if length < 0 {
		from, _ := stream.ParseOffset(response.Request.URL.Query().Get("offset")) // or the beginning
		next, _ := stream.ParseOffset(response.Header.Get("Stream-Next-Offset"))  // of pages only
		if legacy, ok := next.AsLegacy(); ok && next.Migrated() {
			next = legacy
			from, _ = from.AsLegacy()
		}
		length = int64(next.Position) - int64(from.Position)
	}
	return length <= maxStreamed
}

// limited returns a request for at most so many bytes of a stream.
func limited(r *http.Request, bytes int64) *http.Request {
	query := r.URL.Query()
	query.Set("max_bytes", strconv.FormatInt(bytes, 10))
	r = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	return r
}
