package bench

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestABootstrapMustBeComplete(t *testing.T) {
	for _, c := range []struct {
		bytes    int
		upToDate string
		fails    bool
	}{{130, "true", false}, {129, "true", true}, {130, "", true}} {
		var snapshot atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == "POST":
				w.Header().Set("Stream-Next-Offset", "7")
			case strings.HasSuffix(r.URL.Path, "/snapshot/7"):
				snapshot.Store(r.ContentLength)
			case strings.HasSuffix(r.URL.Path, "/bootstrap"):
				w.Header().Set("Stream-Up-To-Date", c.upToDate)
				_, _ = w.Write(make([]byte, c.bytes))
			}
		}))
		t.Cleanup(server.Close)
		w := Reopen{Streams: 1, Messages: 2, Size: 50, Snapshot: 30}
		r := runUntil(t, w, toServer(t, server.URL), func(r Result) bool { return hasOperations(r) || r.ErrorCount() > 0 })
		if (r.ErrorCount() > 0) != c.fails || snapshot.Load() != 30 {
			t.Errorf("%+v: errors %v after a snapshot of %d bytes", c, r.Errors, snapshot.Load())
		}
	}
}
