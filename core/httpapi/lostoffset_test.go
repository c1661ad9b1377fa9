package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"ursula/core/httpapi/httpapitest"
)

// slowBody runs a function while it is being uploaded.
type slowBody func()

func (b slowBody) Read(p []byte) (int, error) {
	b()
	return copy(p, "state with lost edits"), io.EOF
}

func TestASnapshotAtALostOffsetIsRefused(t *testing.T) {
	st := httpapitest.New()
	h := newHandler(st, nil)
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, Root+"a", nil))
	push(t, st, "a", "application/octet-stream", "kept", false)
	st.Renew()
	lost := offset(8)
	w := httptest.NewRecorder()
	grows := slowBody(func() { push(t, st, "a", "application/octet-stream", "other bytes", false) })
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPut, Root+below("snapshot", "a", lost), grows))
	if w.Code < http.StatusBadRequest {
		t.Errorf("a snapshot at the lost offset %s gets %d, and is stored at %s", lost, w.Code, w.Header().Get("Stream-Snapshot-Offset"))
	}
}
