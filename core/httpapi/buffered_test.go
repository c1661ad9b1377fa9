package httpapi

import (
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// forwardWhileFull writes a response of 1 MiB in pieces, as a proxy does, while the client "reader"
// has all memory for large responses. That client's download ends after a second, or when it is
// evicted.
func forwardWhileFull(t *testing.T, method, client string) (waited time.Duration, err error) {
	responses := newMemory("answers", 4<<20, 2*time.Second, responseStall)
	download := reservation{memory: responses, client: "reader", isLarge: true}
	if err := download.growTo(t.Context(), responses.large.Size()); err != nil {
		t.Fatal(err)
	}
	end := time.AfterFunc(time.Second, download.release)
	defer end.Stop()
	download.markProgress(interruptFunc(func() { end.Reset(0) }))

	began := time.Now()
	held := newBufferedResponse(httptest.NewRecorder(), httptest.NewRequest(method, "/", nil), responses, client)
	defer held.release()
	for range 32 {
		_, _ = held.Write(make([]byte, 32<<10))
	}
	return time.Since(began), held.send()
}

func TestForwardedResponsesWhenMemoryIsUsedUp(t *testing.T) {
	for name, c := range map[string]struct {
		method, client string
		wait           time.Duration
		refused        bool
	}{
		"a claim waits, because its lease is granted":  {"POST", "reader", time.Second, false},
		"a description does not wait":                  {"GET", "reader", 0, true},
		"a description evicts a client that uses more": {"GET", "other", 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if waited, err := forwardWhileFull(t, c.method, c.client); waited != c.wait || (err != nil) != c.refused {
					t.Errorf("after %v: %v", waited, err)
				}
			})
		})
	}
}
