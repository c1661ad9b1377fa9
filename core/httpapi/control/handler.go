// Package control serves the subscription API below __ds/ of each root (PROTOCOL.md 6 and 7).
// Through it, clients manage subscriptions, workers claim and acknowledge wakes (notifications that
// streams have new data), and webhook receivers get the public keys that verify webhook signatures.
//
// The package defines the JSON forms of requests and responses, and maps errors to HTTP statuses
// and error codes. Every error response is a problem document with an additional JSON field,
// "error": {"code", "message", ...}. Storing subscriptions and delivering their wakes is the job of
// package subscription.
package control

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
	"ursula/core/store/configured"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/wake"
	"ursula/core/subscription/webhook"
)

// Subscriptions performs the operations of the subscription API. See *subscription.Manager for what
// each method does.
type Subscriptions interface {
	Keys(ctx context.Context, bucket string) (jose.JSONWebKeySet, error)

	Create(ctx context.Context, id, base string, config wake.Config, scope ...string) (d subscription.Description, created bool, err error)
	Select(ctx context.Context, q subscription.Query) (found []wake.Subscription, more bool, err error)
	Describe(ctx context.Context, id string) (subscription.Description, error)
	Delete(ctx context.Context, id string) error
	AddStreams(ctx context.Context, id string, paths []string) error
	RemoveStream(ctx context.Context, id, path string) error

	Claim(ctx context.Context, id, worker string, terms subscription.Terms) (subscription.Claim, error)
	Ack(ctx context.Context, id string, r subscription.Report) (subscription.Progress, error)
	Callback(ctx context.Context, id string, r subscription.Report) (nextWake bool, err error)
	Release(ctx context.Context, id string, r subscription.Report) error
}

// segment follows a root of the protocol in the paths that this package serves.
const segment = "__ds"

// Root is the URL path of the built-in bucket's subscription API. The path has no trailing slash.
const Root = httpapi.Root + segment

// Options configure a handler. Access is required.
type Options struct {
	// Access checks the client's permissions for the streams that a request's body names. The
	// permission to call the subscription API at all is checked earlier, by httpapi.Handler.
	Access access.Policy

	Settings configured.Settings // bucket settings; default: none

	// PublicURL is the server's origin for clients, such as "https://streams.example".
	// Default: the local address of the request's connection.
	PublicURL string

	// TLS says that clients connect by HTTPS.
	TLS bool

	// Proxied says that this handler gets only requests that other nodes forward. The Host header
	// can then be trusted, because it does not come from the client. The forwarding node sets Host
	// to the address at which the client reached that node (see LocalAddress).
	Proxied bool

	Log *slog.Logger // logs errors that are the server's fault; nil discards
}

type handler struct {
	subscriptions Subscriptions
	options       Options
}

// route is an entry of the routing table. If serve returns an error, it has written nothing.
type route struct {
	method  string
	pattern string
	serve   func(h *handler, w http.ResponseWriter, r *http.Request) error

	// authorize runs only the access checks of serve (see Authorize), and returns the client's
	// scope if serve uses it. It is nil if only the request's path needs authorization.
	authorize func(h *handler, r *http.Request) (subscription.Scope, error)
}

func routes() []route {
	const id = "/subscriptions/{id}"
	return []route{
		{"GET", "/jwks.json", (*handler).keys, nil},
		{"GET", "/subscriptions", (*handler).list, (*handler).scope},
		{"PUT", id, (*handler).create, checkCreate},
		{"GET", id, (*handler).describe, nil},
		{"DELETE", id, (*handler).remove, nil},
		{"POST", id + "/streams", (*handler).addStreams, checkStreams},
		{"DELETE", id + "/streams/{path...}", (*handler).removeStream, nil},
		{"POST", id + "/claim", (*handler).claim, nil},
		{"POST", id + "/ack", (*handler).ack, nil},
		{"POST", id + "/callback", (*handler).callback, nil},
		{"POST", id + "/release", (*handler).release, nil},
	}
}

// New returns the handler of all paths below __ds. Do not strip anything from the paths of the
// requests passed to it.
func New(subscriptions Subscriptions, options Options) http.Handler {
	return newRouter(subscriptions, options, routes())
}

func newRouter(subscriptions Subscriptions, options Options, table []route) http.Handler {
	if options.Log == nil {
		options.Log = slog.New(slog.DiscardHandler)
	}
	if options.Settings == nil {
		options.Settings = configured.NoSettings{}
	}
	h := &handler{subscriptions, options}
	mux := http.NewServeMux()
	for _, root := range []string{httpapi.Root, httpapi.AliasRoot, httpapi.RootOf("{bucket}")} {
		for _, r := range table {
			mux.Handle(r.method+" "+root+segment+r.pattern, h.wrap(r.serve))
		}
		for pattern, allowed := range methods() {
			mux.Handle(root+segment+pattern, h.wrap(refuseMethod(allowed)))
		}
	}
	mux.Handle("/", h.wrap(refusePath))
	return mux
}

// methods maps each URL pattern in the routing table to the HTTP methods that it allows. GET
// implies HEAD.
func methods() map[string][]string {
	allowed := make(map[string][]string)
	for _, r := range routes() {
		allowed[r.pattern] = append(allowed[r.pattern], r.method)
		if r.method == http.MethodGet {
			allowed[r.pattern] = append(allowed[r.pattern], http.MethodHead)
		}
	}
	return allowed
}

func refuseMethod(allowed []string) func(*handler, http.ResponseWriter, *http.Request) error {
	slices.Sort(allowed)
	allow := strings.Join(allowed, ", ")
	return func(_ *handler, w http.ResponseWriter, _ *http.Request) error {
		w.Header().Set("Allow", allow)
		return errMethod
	}
}

func refusePath(*handler, http.ResponseWriter, *http.Request) error { return errPath }

func (h *handler) wrap(serve func(*handler, http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The access policy checked the decoded path. If the bucket segment has an escaped slash,
		// that path names a different subscription than the one that the router matched.
		if strings.Contains(r.PathValue("bucket"), "/") {
			h.refuse(w, r, errPath)
		} else if err := serve(h, w, r); err != nil {
			h.refuse(w, r, err)
		}
	})
}

// bucketOf returns the bucket of the root that a request is below.
func bucketOf(r *http.Request) string { return cmp.Or(r.PathValue("bucket"), stream.DefaultBucket) }

// idOf returns the cluster-wide id of the subscription that a request names.
func idOf(r *http.Request) string { return stream.SubscriptionID(bucketOf(r), r.PathValue("id")) }

// base returns the absolute URL of __ds in the request's root, for the URLs of callbacks and of
// jwks.json. A webhook receiver sends its wake's token to the callback URL, and trusts the keys in
// jwks.json. A client that could choose the host could thus steal tokens or supply its own keys. So
// base ignores a client's Host and X-Forwarded headers.
func (h *handler) base(r *http.Request) string {
	root, _, _, _ := httpapi.CutRoot(r.URL.Path)
	if h.options.PublicURL != "" {
		return strings.TrimSuffix(h.options.PublicURL, "/") + root + segment
	}
	scheme, host := "http://", LocalAddress(r)
	if h.options.TLS {
		scheme = "https://"
	}
	if h.options.Proxied {
		host = r.Host
	}
	return scheme + host + root + segment
}

// Rebase returns a function for subscription.Options.Rebase. In a stored __ds URL, that function
// replaces everything before the root with publicURL, unless publicURL is empty.
func Rebase(publicURL string) func(base, bucket string) string {
	return func(base, bucket string) string {
		for _, root := range [...]string{httpapi.RootOf(bucket), httpapi.Root, httpapi.AliasRoot} {
			if publicURL != "" && strings.HasSuffix(base, root+segment) {
				return strings.TrimSuffix(publicURL, "/") + root + segment
			}
		}
		return base
	}
}

// LocalAddress returns the "host:port" at which a client reached this server, for use in callback
// URLs. It uses the local address of the request's connection, and not the Host header, which a
// client could forge.
//
// There is one exception. If the local address is a loopback address, and Host is "localhost" with
// the same port, LocalAddress returns Host. That is safe, because both name the same address.
func LocalAddress(r *http.Request) string {
	address, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if address == nil {
		return "localhost"
	}
	_, port, err := net.SplitHostPort(address.String())
	if local := "localhost:" + port; err == nil && address.IP.IsLoopback() && r.Host == local {
		return local
	}
	return address.String()
}

// Errors that the handler detects by itself.
var (
	errBody    = errors.New("request body must be one JSON object of the documented form")
	errTooMany = errors.New("too many streams in one request")
	errBearer  = errors.New("missing or malformed Authorization header")
	errMethod  = errors.New("method is not allowed here")
	errPath    = errors.New("no such control path")
)

// errorTable maps errors to statuses and codes. The "error" object in the response body has the
// same code in upper case with underscores, such as TOO_MANY_STREAMS.
var errorTable = problem.Access(
	problem.On(errTooMany, http.StatusRequestEntityTooLarge, "too-many-streams"),
	problem.On(errBody, http.StatusBadRequest, "invalid-request"),
	problem.On(errNeedsOffsets, http.StatusUnprocessableEntity, "setting-required"),
	problem.On(errBearer, http.StatusUnauthorized, "token-invalid"),
	problem.On(errMethod, http.StatusMethodNotAllowed, "method-not-allowed"),
	problem.On(errPath, http.StatusNotFound, "not-found"),
	problem.On(stream.ErrNotFound, http.StatusNotFound, "stream-not-found"),
	problem.On(stream.ErrNoBucket, http.StatusNotFound, "bucket-not-found"),
	problem.On(webhook.ErrRejected, http.StatusBadRequest, "webhook-url-rejected"),
	problem.On(wake.ErrInvalidOffset, http.StatusConflict, "invalid-offset"),
	problem.On(wake.ErrInvalid, http.StatusBadRequest, "invalid-request"),
	problem.On(wake.ErrNoPending, http.StatusConflict, "no-pending-work"),
	problem.On(wake.ErrFenced, http.StatusConflict, "fenced"),
	problem.On(keys.ErrTokenExpired, http.StatusUnauthorized, "token-expired"),
	problem.On(keys.ErrTokenInvalid, http.StatusUnauthorized, "token-invalid"),
	problem.On(subscription.ErrNotFound, http.StatusNotFound, "subscription-not-found"),
	problem.On(subscription.ErrExists, http.StatusConflict, "subscription-already-exists"),
	problem.On(subscription.ErrLimit, http.StatusTooManyRequests, "limit-exceeded"),
	problem.On(subscription.ErrTooFast, http.StatusTooManyRequests, "too-many-requests"),
	problem.Otherwise(http.StatusServiceUnavailable, "unavailable"),
)

// refuse sends the error response for err, as a problem document. An error that is not in
// errorTable counts as a server failure. refuse then logs the error, and the response only tells
// the client that it may retry.
func (h *handler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	rule, detail, members := errorTable.Match(err), err.Error(), make(map[string]any)
	if held, ok := errors.AsType[*wake.HeldError](err); ok {
		rule = problem.On(held, http.StatusConflict, "already-claimed")
		members["current_holder"], members["generation"] = held.Holder, held.Generation
	}
	if rule.Err == subscription.ErrTooFast {
		w.Header().Set("Retry-After", "1")
	}
	if rule.Err == nil {
		h.options.Log.Warn("control request failed", "method", r.Method, "path", r.URL.Path, "error", err)
		detail = "the subscription cannot be reached now"
	}
	members["code"], members["message"] = strings.ToUpper(strings.ReplaceAll(rule.Code, "-", "_")), detail
	p := rule.Problem(detail)
	p.Extra = map[string]any{"error": members}
	problem.WriteError(w, err, p)
}
