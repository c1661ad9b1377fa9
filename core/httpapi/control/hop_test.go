package control_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"ursula/core/httpapi/control"
)

// TestHopSendsAWriteWithAnIdempotencyKeyOnce breaks a reused connection after the leader has got
// the request. net/http takes such a key as leave to send the request again.
func TestHopSendsAWriteWithAnIdempotencyKeyOnce(t *testing.T) {
	for _, key := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		var asked atomic.Int64
		leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if asked.Add(1) == 2 {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusNoContent)
		}))
		t.Cleanup(leader.Close)
		open := func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", leader.Listener.Addr().String())
		}
		hop := control.NewHop(func(string) (string, bool) { return "", false }, open, func(context.Context, http.Header) {}).
			OrAny(func() string { return "leader" })
		for _, want := range []int{http.StatusNoContent, http.StatusServiceUnavailable} {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodDelete, "/v1/stream/__ds/subscriptions/a", nil)
			r.Header.Set(key, "1")
			if hop.ServeHTTP(w, r); w.Code != want {
				t.Errorf("%s: status %d, want %d; the leader got %d requests", key, w.Code, want, asked.Load())
			}
		}
	}
}
