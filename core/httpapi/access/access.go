// Package access is the hook that decides which client may do what. The HTTP
// handlers of nodes, edges and admin ports call a Policy before they read a
// request's body or act on it.
//
// The server that has the client's connection checks access to every name in a request, including
// those in its body. When it forwards an append to a leader, the leader does not repeat the check,
// because only servers of the cluster can call it.
//
// A subscription request is proxied with the client's headers, and the serving node checks the
// names in its body again, so that access does not depend on the proxying server alone.
//
// The policy is not asked for CORS preflights, the greeting at "/", /healthz and /readyz: their
// clients send no credentials, and the responses reveal no stream.
//
// Two credentials are checked outside the Policy: the cluster's admin secret, for changes through
// the admin API, and the token issued with a wake (a subscription's notification of new data), for
// the worker's ack, callback and release requests.
package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Operation is the action that a client wants to perform on a name.
type Operation string

// The operations. For each one, the comment says what kind of name the caller passes to
// Policy.Allow with it.
const (
	// Read takes a stream; this includes a fork's source and a stream linked to a subscription.
	Read Operation = "read"
	// ReadAll takes a subscription's pattern, or a listing's prefix plus "**". It includes future
	// streams.
	ReadAll Operation = "readall"
	// Append takes a stream; this includes one to which a subscription appends its wakes.
	Append Operation = "append"
	// Create takes a stream.
	Create Operation = "create"
	// Delete takes a stream.
	Delete Operation = "delete"
	// Manage takes a bucket to create, change or delete; "*" is the list of all buckets.
	Manage Operation = "manage"

	// Subscribe is any request to the subscription API below __ds; its name is "bucket/__ds/...".
	// Some of these requests carry no client credential: ack, callback and release requests have
	// the token of a subscription's wake in their Authorization header, and webhook receivers read
	// jwks.json without any token.
	Subscribe Operation = "subscribe"

	// Scope asks which of a bucket's subscriptions a client may use. The policy answers in
	// Grant.Subscriptions. The name passed to Allow is "bucket/__ds/subscriptions".
	//
	// A request that lists or creates subscriptions is checked twice: for Subscribe, and then for
	// Scope. It counts only once against the client's limits.
	Scope Operation = "scope"

	// Follow is a request to follow a list of streams on one SSE connection. The name passed to
	// Allow is "bucket/".
	//
	// This operation gives access to no stream: each stream in the list is authorized by its own
	// Allow call (see Further). So Follow is allowed even without a credential. An invalid
	// credential is still refused.
	Follow Operation = "follow"

	// Administer is any request to the admin port. The name passed to Allow is the URL's path.
	Administer Operation = "administer"
)

// Policy decides whether to allow or refuse each request. Its methods may be called concurrently.
type Policy interface {
	// Allow decides whether the client that sent r may perform op on the named resource. Streams
	// and patterns are named "bucket/path". Any error is, or wraps, one of the errors of this
	// package.
	//
	// Allow must identify the client by r's headers and query only. Network addresses are of no
	// use, because they change when a node proxies the request. Allow runs for every request, so it
	// must not read the body or keep r. It may block only briefly, to verify a new credential.
	//
	// The decision is valid until the request ends, even if permissions change meanwhile. The
	// exception is a read, which the policy may revoke while it runs (see Grant.Watch).
	Allow(r *http.Request, op Operation, name string) (Grant, error)
}

// NonBlocking is a Policy that can answer without blocking, as an event loop requires.
type NonBlocking interface {
	// TryAllow returns the grant that Allow would return, if it can do so without blocking.
	// Otherwise, or if Allow would refuse, it returns false and has no effect.
	//
	// pipelined means that an earlier request of the same connection is in progress. The request
	// then counts against rate limits, but not against concurrency limits, as if it had waited for
	// its turn.
	TryAllow(r *http.Request, op Operation, name string, pipelined bool) (Grant, bool)
}

// TryAllow calls the policy's TryAllow. It returns false if the policy is not NonBlocking.
func TryAllow(p Policy, r *http.Request, op Operation, name string, pipelined bool) (Grant, bool) {
	if prompt, ok := p.(NonBlocking); ok {
		return prompt.TryAllow(r, op, name, pipelined)
	}
	return Grant{}, false
}

type subsequentKey struct{}

// Subsequent returns a copy of r with a mark that says that the policy has already allowed this
// request once. It is for a handler that keeps calling Policy.Allow while it serves one request.
// The handler passes the copy in each call after the first, so that these calls do not count
// against the client's limits.
//
// The policy need not set Grant.Watch in the grants for these calls. The handler notices a
// revocation anyway, because it calls Allow again before it sends more data.
func Subsequent(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), subsequentKey{}, true))
}

// IsSubsequent reports whether r was returned by Subsequent, which means that the policy has
// already been asked about this request.
func IsSubsequent(r *http.Request) bool { return r.Context().Value(subsequentKey{}) != nil }

type probeKey struct{}

// Probe is like Subsequent, for a question that only decides what a response mentions. The request
// goes on whatever the answer is, so the policy must not log or count a refusal.
func Probe(r *http.Request) *http.Request {
	return Subsequent(r.WithContext(context.WithValue(r.Context(), probeKey{}, true)))
}

// IsProbe reports whether r was returned by Probe.
func IsProbe(r *http.Request) bool { return r.Context().Value(probeKey{}) != nil }

// AllowAll allows everything.
type AllowAll struct{}

// Allow implements Policy.
func (AllowAll) Allow(*http.Request, Operation, string) (Grant, error) { return Grant{}, nil }

// TryAllow implements NonBlocking.
func (AllowAll) TryAllow(*http.Request, Operation, string, bool) (Grant, bool) { return Grant{}, true }

// Grant is a Policy's permission for one request. The zero value is the permission for a
// request that needs no credential.
type Grant struct {
	Until   time.Time // when the credential expires, which ends a live read; zero: never
	Private bool      // the response depends on a credential: shared caches must not keep it
	Signed  bool      // the credential is the token of a signed URL, for a stream or a prefix
	NoPin   bool      // for a fork's source: the fork may not pin the source's name and bytes
	Done    func()    // releases the request's share of a concurrency limit; nil: there is none
	// Refund is like Done, but also returns the request's share of a rate limit. Only TryAllow sets
	// it, and it may be nil.
	Refund func()

	// Client is the name under which the server counts this client's use of shared resources, such
	// as memory. A policy leaves it empty if it does not know the client. httpapi.Ask then fills in
	// a name based on the client's network address.
	Client string

	// Subscriptions lists the subscription ids that the client may use. An entry that ends in "*"
	// stands for all ids with that prefix. A nil slice allows every id. The field is meaningful
	// only in a grant for the operation Scope, and must not be modified.
	Subscriptions []string

	// Watch lets the handler of a long read learn that its permission has been revoked. The handler
	// passes a callback that ends the read, and calls stop when the read is over. If the argument
	// named "live" is true, the expiry of the credential (Grant.Until) also counts as a revocation.
	// Watch is nil if the permission cannot be revoked.
	//
	// The policy first runs the callback a few seconds after the revocation, and then about once a
	// second until stop is called. The calls do not overlap and must not block. No call is running
	// once stop has returned.
	Watch func(live bool, revoked func()) (stop func())

	// The handler calls Follow to tell the policy how many streams the request now follows on its
	// SSE connection. Until Done is called, they count against the client's limit on followed
	// streams. If the new number would exceed that limit, Follow keeps the old number and returns
	// an error that wraps a *Throttled.
	//
	// Follow may be nil, which means that there is no limit.
	Follow func(streams int) error

	// Notify is for a request that follows a list of streams. The handler passes a callback, and
	// checks its permissions again whenever the callback runs. The policy runs it within a few
	// seconds after the client's permission to read any of these streams may have changed.
	//
	// The calls do not overlap and must not block. No call is running once stop has returned.
	// Notify is nil if the permissions cannot change.
	Notify func(changed func()) (stop func())
}

// End calls g.Done if it is set. The caller of Policy.Allow must call End exactly once, normally
// when the response has ended. If the grant is only for an additional stream that the request
// names, such as a fork's source, the caller calls End immediately.
func (g Grant) End() {
	if g.Done != nil {
		g.Done()
	}
}

// Cancel undoes a grant from TryAllow. Call it instead of End if the request falls back to Allow,
// so that it is charged only once.
func (g Grant) Cancel() {
	if g.Refund != nil {
		g.Refund()
	} else {
		g.End()
	}
}

// Credential returns the access token of a request, or "" if it has none. It prefers an
// "Authorization: Bearer" header to the query parameter "token", which is for clients that cannot
// set headers (EventSource).
func Credential(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return QueryToken(r.URL.RawQuery)
}

// IsReport reports whether a request for the operation Subscribe is an ack, a callback or a
// release. Its credential is the token of a wake, which the subscription API verifies instead of
// the Policy.
func IsReport(r *http.Request, name string) bool {
	_, path, _ := strings.Cut(name, "/")
	rest, found := strings.CutPrefix(path, "__ds/subscriptions/")
	_, action, _ := strings.Cut(rest, "/")
	return found && r.Method == http.MethodPost && (action == "ack" || action == "callback" || action == "release")
}

// QueryToken returns the decoded value of a query's first parameter "token", or "" without one.
func QueryToken(query string) string {
	before, after, found := cutToken(query)
	if !found {
		return ""
	}
	// Malformed escapes yield "", which is not a valid token.
	token, _ := url.QueryUnescape(query[len(before) : len(query)-len(after)])
	return token
}

// cutToken returns the parts of the query before and after the value of its first token parameter.
func cutToken(query string) (before, after string, found bool) {
	const name = "token="
	start := 0
	if !strings.HasPrefix(query, name) {
		if start = strings.Index(query, "&"+name) + 1; start == 0 {
			return "", "", false
		}
	}
	start += len(name)
	end := strings.IndexByte(query[start:], '&')
	if end < 0 {
		end = len(query) - start
	}
	return query[:start], query[start+end:], true
}

// Errors that a Policy returns.
var (
	// ErrDenied results in status 403: the client is allowed to know that the stream exists, but
	// not to perform this operation.
	ErrDenied = errors.New("not allowed")

	// ErrHidden results in status 404: the client must not learn whether the stream exists. So it
	// gets the same response as for a missing stream.
	ErrHidden = errors.New("hidden")

	// ErrUnauthenticated results in status 401. A policy does not return it directly, but returns
	// an *Unauthenticated, which matches it in errors.Is.
	ErrUnauthenticated = errors.New("not authenticated")

	// ErrThrottled results in status 429. A policy does not return it directly, but returns a
	// *Throttled, which matches it in errors.Is.
	ErrThrottled = errors.New("too many requests of this client")
)

// Uncovered is the error for a request that is outside the scope of its otherwise valid signed URL.
type Uncovered struct {
	Err    error  // ErrDenied, ErrHidden, or the "not found" that an API reports for ErrHidden
	Reason string // shown to the client; the same whether or not the stream exists
}

func (e *Uncovered) Error() string { return e.Err.Error() + ": " + e.Reason }

// Unwrap returns e.Err.
func (e *Uncovered) Unwrap() error { return e.Err }

// Unauthenticated is the refusal of a request without a valid credential.
type Unauthenticated struct {
	Challenge string // value of WWW-Authenticate, such as `Bearer realm="ursula"`
	// Reason is shown to the client, such as "the token has expired". It must not contain the
	// token.
	Reason string
}

// Error implements error.
func (u *Unauthenticated) Error() string { return fmt.Sprintf("%v: %s", ErrUnauthenticated, u.Reason) }

// Unwrap returns ErrUnauthenticated.
func (*Unauthenticated) Unwrap() error { return ErrUnauthenticated }

// Throttled is the error for a request that is refused because its client has reached a limit, such
// as a request rate.
type Throttled struct {
	After time.Duration // how long the client should wait before it retries
}

// Error implements error.
func (*Throttled) Error() string { return ErrThrottled.Error() }

// Unwrap returns ErrThrottled.
func (*Throttled) Unwrap() error { return ErrThrottled }

// Explain sets the response headers that tell a client what to do about err: WWW-Authenticate or
// Retry-After. It does nothing for errors from other packages.
func Explain(header http.Header, err error) {
	if u, ok := errors.AsType[*Unauthenticated](err); ok {
		header.Set("WWW-Authenticate", u.Challenge)
	}
	if errors.Is(err, ErrUnverifiable) {
		header.Set("Retry-After", retryUnverifiable)
	}
	if t, ok := errors.AsType[*Throttled](err); ok {
		seconds := int64((t.After-1)/time.Second) + 1 // rounds up, and cannot overflow
		header.Set("Retry-After", strconv.FormatInt(max(seconds, 1), 10))
	}
}

// ErrUnverifiable results in status 503: the credential may be valid, but the server cannot check
// it now. The text of an error that wraps it is shown to the client.
var ErrUnverifiable = errors.New("the token cannot be verified now")

// retryUnverifiable is the value of the Retry-After header, in seconds, in a response to
// ErrUnverifiable.
const retryUnverifiable = "5"
