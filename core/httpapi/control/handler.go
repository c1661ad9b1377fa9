package control

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// Subscriptions carries out the requests. *subscription.Manager documents the methods.
type Subscriptions interface {
	Keys(ctx context.Context) (jose.JSONWebKeySet, error)

	Create(ctx context.Context, id, base string, config wake.Config, scope ...string) (d subscription.Description, created bool, err error)
	Select(ctx context.Context, q subscription.Query) (found []wake.Subscription, more bool, err error)
	Describe(ctx context.Context, id string) (subscription.Description, error)
	Delete(ctx context.Context, id string) error
	AddStreams(ctx context.Context, id string, paths []string) error
	RemoveStream(ctx context.Context, id, path string) error

	Claim(ctx context.Context, id, worker string) (subscription.Claim, error)
	Ack(ctx context.Context, id string, r subscription.Report) (nextWake bool, err error)
	Callback(ctx context.Context, id string, r subscription.Report) (nextWake bool, err error)
	Release(ctx context.Context, id string, r subscription.Report) error
}

// Root is the path of the control root, without a slash at its end.
const Root = httpapi.Root + "__ds"

// Options configure a handler. Access is required.
type Options struct {
	// Access decides about the streams that a request's body names. httpapi.Handler
	// has asked about the request itself.
	Access access.Policy

	// PublicURL is the server's origin for clients, such as "https://streams.example".
	// Default: the local address of the request's connection.
	PublicURL string

	// TLS says that clients connect by HTTPS.
	TLS bool

	// Proxied requests come from other nodes, which set their Host to the result of
	// Arrival there.
	Proxied bool

	Log *slog.Logger // of the server's own failures; nil discards
}

type handler struct {
	subscriptions Subscriptions
	options       Options
}

// route is a line of the routing table. If serve returns an error, it has written nothing.
type route struct {
	method  string
	pattern string
	serve   func(h *handler, w http.ResponseWriter, r *http.Request) error
}

func routes() []route {
	const id = "/subscriptions/{id}"
	return []route{
		{"GET", "/jwks.json", (*handler).keys},
		{"GET", "/subscriptions", (*handler).list},
		{"PUT", id, (*handler).create},
		{"GET", id, (*handler).describe},
		{"DELETE", id, (*handler).remove},
		{"POST", id + "/streams", (*handler).addStreams},
		{"DELETE", id + "/streams/{path...}", (*handler).removeStream},
		{"POST", id + "/claim", (*handler).claim},
		{"POST", id + "/ack", (*handler).ack},
		{"POST", id + "/callback", (*handler).callback},
		{"POST", id + "/release", (*handler).release},
	}
}

// New returns the handler of all paths below Root. Requests have their full
// path.
func New(subscriptions Subscriptions, options Options) http.Handler {
	if options.Log == nil {
		options.Log = slog.New(slog.DiscardHandler)
	}
	h := &handler{subscriptions, options}
	mux := http.NewServeMux()
	for _, r := range routes() {
		mux.Handle(r.method+" "+Root+r.pattern, h.wrap(r.serve))
	}
	for pattern, allowed := range methods() {
		mux.Handle(Root+pattern, h.wrap(refuseMethod(allowed)))
	}
	mux.Handle("/", h.wrap(refusePath))
	return mux
}

// methods returns the methods of each pattern.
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
		if err := serve(h, w, r); err != nil {
			h.refuse(w, r, err)
		}
	})
}
