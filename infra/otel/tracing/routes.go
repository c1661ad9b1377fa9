package tracing

import "net/http"

// Routes classifies requests. There must be few routes, because each adds a time series per method
// and status class.
type Routes struct {
	Names []string
	// Template returns http.route, the path with its variable parts in braces; "" for a path that
	// is no route. It may be called concurrently.
	Template func(*http.Request) string
	// Of returns the index of a request's route in Names. It may be called
	// concurrently.
	Of func(*http.Request) int
	// Waits reports whether a request waits for events, so that a long one is not slow. It may be
	// called concurrently.
	Waits func(*http.Request) bool
}
