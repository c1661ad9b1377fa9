package control

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strings"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// scopeParameter is the query parameter that carries the client's scope in a proxied request, with
// one value for each id pattern. Clients cannot set it, because httpapi.Handler strips all
// parameters but prefix, after and limit.
const scopeParameter = "scope"

// Authorize returns a handler that checks every name in a request before it passes the request to
// next, which may proxy it to a node that has another policy or none.
func Authorize(options Options, next http.Handler) http.Handler {
	table := routes()
	for i, route := range table {
		table[i].serve = func(h *handler, w http.ResponseWriter, r *http.Request) (err error) {
			if route.authorize != nil {
				r, err = h.authorized(route, r)
			}
			if err == nil {
				next.ServeHTTP(w, r)
			}
			return err
		}
	}
	return newRouter(nil, options, table)
}

// authorized authorizes a request, and returns a copy with the body rewound and scopeParameter set.
func (h *handler) authorized(route route, r *http.Request) (*http.Request, error) {
	body, read := r.Body, new(bytes.Buffer)
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(io.TeeReader(body, read))
	scope, err := route.authorize(h, r)
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	query[scopeParameter] = scope
	r.Body, r.URL.RawQuery = io.NopCloser(io.MultiReader(read, body)), query.Encode()
	return r, nil
}

func checkCreate(h *handler, r *http.Request) (subscription.Scope, error) {
	_, scope, err := h.authorizeCreate(r)
	return scope, err
}

func checkStreams(h *handler, r *http.Request) (subscription.Scope, error) {
	_, err := h.authorizeStreams(r)
	return nil, err
}

// authorizeCreate parses and authorizes a request that creates a subscription.
func (h *handler) authorizeCreate(r *http.Request) (config wake.Config, scope subscription.Scope, err error) {
	var body createRequest
	err = readJSON(r, &body)
	if err == nil {
		config, err = body.config()
	}
	if err == nil {
		err = h.allow(r, config)
	}
	if err == nil {
		scope, err = h.scope(r)
	}
	return config, scope, err
}

// authorizeStreams parses and authorizes a request that adds streams to a subscription.
func (h *handler) authorizeStreams(r *http.Request) ([]string, error) {
	var body streamsRequest
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	if err := body.check(); err != nil {
		return nil, err
	}
	return body.Streams, h.allow(r, wake.Config{Streams: body.Streams})
}

// allow checks that the client may read the streams that the subscription's configuration names,
// and may append to the stream that receives the subscription's notifications (config.WakeStream).
func (h *handler) allow(r *http.Request, config wake.Config) error {
	r = access.Subsequent(r)
	ask := func(op access.Operation, path string) error {
		grant, err := httpapi.Ask(h.options.Access, r, op, bucketOf(r)+"/"+wake.NormalisePath(path))
		if err == nil {
			grant.End()
		}
		return err
	}
	err := error(nil)
	if config.Pattern != "" {
		err = ask(access.ReadAll, config.Pattern)
	}
	if err == nil && config.WakeStream != "" {
		err = ask(access.Append, config.WakeStream)
	}
	for _, path := range config.Streams {
		if err == nil {
			err = ask(access.Read, path)
		}
	}
	return err
}

// scope returns the subscription ids that the client may use: the intersection of what this server
// and the forwarding server allow.
func (h *handler) scope(r *http.Request) (subscription.Scope, error) {
	grant, err := httpapi.Ask(h.options.Access, r, access.Scope, bucketOf(r)+"/__ds/subscriptions")
	if err != nil {
		return nil, err
	}
	defer grant.End()
	here, there := grant.Subscriptions, r.URL.Query()[scopeParameter]
	both := append(coveredBy(here, there), coveredBy(there, here)...)
	if len(both) == 0 && len(here) > 0 {
		return nil, access.ErrDenied
	}
	slices.Sort(both)
	return slices.Compact(both), nil
}

// coveredBy returns the patterns that match only ids within scope.
func coveredBy(scope subscription.Scope, patterns []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		return len(scope) > 0 && !slices.ContainsFunc(scope, func(wider string) bool {
			prefix, open := strings.CutSuffix(wider, "*")
			return pattern == wider || open && strings.HasPrefix(pattern, prefix)
		})
	})
}
