package check

import (
	"errors"
	"net/http"
	"strings"

	"ursula/core/client"
)

// cause is the likely cause of a failure, followed by its remedy.
type cause string

const (
	buffered       cause = "buffered events. Turn off response buffering and compression for live reads; in a relay, flush each chunk."
	cachedTail     cause = "a cached tail. Make the cache obey Cache-Control, with no minimum TTL and with the whole query in its key."
	cacheableTail  cause = "a replaced Cache-Control. Forward the server's, or send no-store, no-transform."
	droppedHeaders cause = "dropped headers. Forward the status, Content-Type, ETag, and all If-*, Stream-* and Producer-* headers, in both directions."
	droppedQuery   cause = "a dropped query. Forward the query string unchanged."
	redirected     cause = "a redirect that loses the body. Use the final URL, or redirect with 307 or 308."
	lostBody       cause = "a relay or redirect that loses the body. Forward the method and the unparsed body to the server's final URL."
	wrongEncoding  cause = "a wrong encoding. Forward the body unchanged; a relay that decodes it must remove Content-Encoding and Content-Length."
	idleTimeout    cause = "an idle timeout. Raise the front's idle and response timeouts, or lower the server's --long-poll-timeout and --sse-heartbeat."
	convertedHead  cause = "a cache that turns HEAD into GET. Let only GET use the cache; in nginx, set proxy_cache_convert_head off and add $request_method to proxy_cache_key."
	decodedText    cause = "a relay that reads bodies as text. Forward the bytes in both directions: request.body, not request.text()."
	errorPage      cause = "an error page or fallback route. Forward errors with their status and body; in nginx, turn off proxy_intercept_errors."
	rewrittenPath  cause = "a normalized path. Forward the path as it came; in nginx, give proxy_pass no path, not even a final slash."
	bodyLimit      cause = "a body limit. Raise the front's limit above the server's --max-body; in nginx, set client_max_body_size 64m."
	unauthorized   cause = "a missing or insufficient credential. Set URSULA_TOKEN to one that may create, append, read and delete below the URL, and forward Authorization."
	wrongRoute     cause = "a wrong URL or route. Name a prefix of streams in an existing bucket, and forward PUT, POST, GET, HEAD and DELETE below it."
	otherRefusal   cause = "a rule or limit of the front or the server. Look for the request in their logs."
	unreachable    cause = "a front or server that is unreachable, hung or slow. Check the address, the certificate and the front's upstream, or raise --timeout."
)

// fault is a failure whose likely cause is known where it is seen.
type fault struct {
	cause cause
	seen  string
}

func (f *fault) Error() string { return f.seen }

// warning is a limit of the front, or of what a step could find out. It does not fail the check.
type warning string

func (w warning) Error() string { return string(w) }

func diagnose(err error) cause {
	if f, ok := errors.AsType[*fault](err); ok {
		return f.cause
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return diagnoseRefusal(refusal)
	}
	switch {
	case errors.Is(err, client.ErrRewound):
		return cachedTail
	case errors.Is(err, client.ErrUnconfirmed):
		return droppedHeaders
	case errors.Is(err, client.ErrProtocol), isBadGzip(err):
		return wrongEncoding
	case errors.Is(err, errEnded):
		return idleTimeout
	}
	return unreachable
}

func diagnoseRefusal(e *client.Error) cause {
	switch status, text := e.Status, strings.ToLower(e.Title+e.Detail); {
	case status/100 == 3:
		return redirected
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return unauthorized
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed, status == http.StatusNotImplemented:
		return wrongRoute
	case status >= 500, status == http.StatusRequestTimeout:
		return unreachable
	case status == http.StatusConflict, strings.Contains(text, "producer"), strings.Contains(text, "content-type"):
		return droppedHeaders
	case status == http.StatusBadRequest && e.Op == "append":
		return lostBody
	case status == http.StatusBadRequest && e.Op == "create":
		return wrongRoute
	}
	return otherRefusal
}

// whileIdle blames the silence if a live read that has worked before is cut off or stops
// delivering.
func whileIdle(err error) error {
	if err == nil || errors.Is(err, errUnfinished) {
		return err
	}
	if c := diagnose(err); c == unreachable || c == buffered {
		return &fault{idleTimeout, err.Error()}
	}
	return err
}
