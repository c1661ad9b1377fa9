// Package observe sets up the traces and request metrics of nodes, edges and the Lambda function
// alike.
package observe

import (
	"net/http"
	"strings"

	"ursula/core/httpapi"
	"ursula/infra/otel/tracing"
)

// The routes whose requests are counted separately.
const (
	RouteStream = iota
	routeLive
	routeControl
	routeOther
)

// Routes returns the kinds of requests.
func Routes() tracing.Routes {
	return tracing.Routes{
		Names: []string{"stream", "live", "control", "other"}, Of: routeOf, Template: templateOf,
		Waits: func(r *http.Request) bool { return routeOf(r) == routeLive },
	}
}

// routeOf classifies requests by their expected duration: a live read lasts until something
// happens.
func routeOf(r *http.Request) int {
	_, _, path, inRoot := httpapi.CutRoot(r.URL.Path)
	below, inBucket := httpapi.CutBucket(r.URL.Path)
	switch {
	case !inRoot && !inBucket:
		return routeOther
	case (below == "streams" || path == "__ds/streams") && asksLive(r.URL.RawQuery):
		return routeLive
	case inBucket && below == "", inRoot && (path == "__ds" || strings.HasPrefix(path, "__ds/")):
		return routeControl
	case r.Method == http.MethodGet && asksLive(r.URL.RawQuery):
		return routeLive
	}
	return RouteStream
}

// templateOf returns the path of a request without the names in it, "" for one outside the
// protocol.
func templateOf(r *http.Request) string {
	below, inBucket := httpapi.CutBucket(r.URL.Path)
	root, bucket, path, _ := httpapi.CutRoot(r.URL.Path)
	if root == httpapi.RootOf(bucket) {
		root = httpapi.RootOf("{bucket}")
	}
	switch route := routeOf(r); {
	case route == routeOther:
		return ""
	case inBucket && below == "":
		return "/{bucket}"
	case inBucket:
		return "/{bucket}/{path}"
	case route == routeControl, path == "__ds/streams":
		return root + "__ds/{path}"
	}
	return root + "{path}"
}

// asksLive looks for the parameter without parsing the query, which the handler will do.
func asksLive(query string) bool {
	return strings.HasPrefix(query, "live=") || strings.Contains(query, "&live=")
}
