package httpapi

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
)

// liveOn begins a live read on the HTTP/2 connection with a context. It reports whether GOAWAY
// follows.
func liveOn(conn context.Context, headers ...string) (s *liveStreams, goAway bool, err error) {
	w, r := httptest.NewRecorder(), newRequest(headers...).WithContext(conn)
	r.ProtoMajor = 2
	s, err = takeLiveStream(w, r)
	return s, w.Header().Get("Connection") == "close", err
}

func TestTheShareOfLiveReadsDependsOnTheClient(t *testing.T) {
	const chrome = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
	for want, headers := range map[int][]string{
		1800:       nil,
		250:        {"User-Agent", chrome},
		MaxStreams: {"User-Agent", chrome, "X-Forwarded-For", "192.0.2.1"},
	} {
		conn, admitted := ConnContext(t.Context()), 0
		for range MaxStreams {
			if _, _, err := liveOn(conn, headers...); err == nil {
				admitted++
			}
		}
		if admitted != want {
			t.Errorf("%q: %d live reads, want %d", headers, admitted, want)
		}
	}
}

func TestAFullConnectionSendsItsClientToAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := ConnContext(t.Context())
		var last *liveStreams
		for range maxLiveStreams {
			last, _, _ = liveOn(conn)
		}
		for _, want := range []bool{false, true} {
			if _, goAway, err := liveOn(conn); !errors.Is(err, feed.ErrTooManyWaiters) || goAway != want {
				t.Errorf("error %v, GOAWAY %v, want %v", err, goAway, want)
			}
			time.Sleep(goAwayAfter)
		}
		last.release()
		if _, _, err := liveOn(conn); err != nil {
			t.Errorf("after a live read has ended: %v", err)
		}
	})
}
