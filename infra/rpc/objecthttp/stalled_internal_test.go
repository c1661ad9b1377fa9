package objecthttp

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAStalledServerLeavesItsDiskAlone(t *testing.T) {
	// Any use of the object store would panic.
	s := NewServer(ServerOptions{Stalled: func() bool { return true }})
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodDelete} {
		answer := httptest.NewRecorder()
		s.http.Handler.ServeHTTP(answer, httptest.NewRequest(method, Root+"key", nil))
		if answer.Code != http.StatusServiceUnavailable {
			t.Errorf("%s gets %d", method, answer.Code)
		}
	}
}
