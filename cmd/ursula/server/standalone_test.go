package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A ServeMux redirects a path to the same path with a slash if only the latter is registered.
func TestClientPathsAreNotFoundOnTheAdminPort(t *testing.T) {
	var server *Server
	runTuned(t, func(_ int, s *Server) { server = s }, plain(t))
	for _, path := range []string{"/v1/stream", "/v1/stream/a", "/v1/buckets", "/v1/buckets/docs"} {
		w := httptest.NewRecorder()
		server.admin.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
		if body := w.Body.String(); w.Code != http.StatusNotFound || !strings.Contains(body, `"no-cluster"`) || !strings.Contains(body, "client port") {
			t.Errorf("%s: %d %s, want 404 no-cluster with a hint at the client port", path, w.Code, body)
		}
	}
}
