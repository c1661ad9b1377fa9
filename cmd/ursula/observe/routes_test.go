package observe

import (
	"net/http/httptest"
	"testing"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestRouteOf(t *testing.T) {
	names := Routes().Names
	for _, row := range []struct{ method, target, route, template string }{
		{"POST", "/v1/stream/a", "stream", "/v1/stream/{path}"},
		{"GET", "/v1/stream/a?offset=-1", "stream", "/v1/stream/{path}"},
		{"GET", "/v1/stream/a?live=sse&offset=now", "live", "/v1/stream/{path}"},
		{"GET", "/v1/stream/a?offset=now&live=long-poll", "live", "/v1/stream/{path}"},
		{"GET", "/v1/stream/a?alive=yes", "stream", "/v1/stream/{path}"},
		{"POST", "/v1/stream/a?live=sse", "stream", "/v1/stream/{path}"},
		{"GET", "/v1/stream/__ds/jwks.json", "control", "/v1/stream/__ds/{path}"},
		{"GET", "/v1/stream/__dsx", "stream", "/v1/stream/{path}"},
		{"POST", "/docs/a", "stream", "/{bucket}/{path}"},
		{"GET", "/docs/a/b?live=sse&offset=now", "live", "/{bucket}/{path}"},
		{"PUT", "/docs", "control", "/{bucket}"},
		{"GET", "/", "other", ""},
		{"GET", "/console/index.html", "other", ""},
	} {
		r := httptest.NewRequest(row.method, row.target, nil)
		if got := names[routeOf(r)]; got != row.route || templateOf(r) != row.template {
			t.Errorf("%s %s: %s, %q, want %s, %q", row.method, row.target, got, templateOf(r), row.route, row.template)
		}
	}
}
