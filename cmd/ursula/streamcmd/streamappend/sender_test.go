package streamappend

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/client"
)

// The server has stored the whole batch, so the duplicate does not acknowledge its first part.
func TestASmallerBatchIsNotTakenForARefusedOneThatWasStored(t *testing.T) {
	for _, statuses := range [][]int{{502, 413}, {502, 400}, {400}} {
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if n := int(requests.Add(1)); n <= len(statuses) {
				w.WriteHeader(statuses[n-1])
				return
			}
			w.Header().Set("Stream-Next-Offset", "1")
			w.Header().Set("Producer-Seq", r.Header.Get("Producer-Seq"))
			w.WriteHeader(http.StatusNoContent)
		}))
		t.Cleanup(server.Close)
		s, err := client.Open(server.URL, client.Options{Retry: client.Retry{First: time.Nanosecond, OnFailure: func(error) {}}})
		if err != nil {
			t.Fatal(err)
		}
		sender, batch := newSender(s, "text/plain", "", 0, t.Logf), []item{{data: []byte("a\n")}, {data: []byte("b\n")}}
		for err == nil && len(batch) > 0 {
			batch, err = sender.step(t.Context(), batch)
		}
		if err == nil || !strings.Contains(err.Error(), "unknown how much") {
			t.Errorf("after %v: %v", statuses, err)
		}
	}
}
