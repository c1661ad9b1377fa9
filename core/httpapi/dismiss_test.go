package httpapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/conns"
)

// dismissals returns the seconds within two minutes at which a reader that always comes straight
// back is sent away. state describes the server at a time.
func dismissals(t *testing.T, state func(since time.Duration) string) (seconds []int) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		d, began := newDismisser(), time.Now()
		is := func(states ...string) func() bool {
			return func() bool { return slices.Contains(states, state(time.Since(began))) }
		}
		go d.run(ctx, Readiness{Unready: is("unready", "reading", "stopping"), Stopping: is("stopping"), KeepsReaders: is("reading", "stopping")})
		for {
			d.joined.Store(cohortCount - 1) // join the first cohort
			select {
			case <-d.join().Done():
				seconds = append(seconds, int(time.Since(began)/time.Second))
			case <-ctx.Done():
				return
			}
		}
	})
	return seconds
}

func TestRoundsOfDismissal(t *testing.T) {
	// during is in a state for the first part of each period, and ready otherwise.
	during := func(state string, part, period time.Duration) func(time.Duration) string {
		return func(since time.Duration) string {
			if since%period < part {
				return state
			}
			return "ready"
		}
	}
	for name, c := range map[string]struct {
		state func(time.Duration) string
		want  []int
	}{
		"ready":                 {during("ready", forever, forever), nil},
		"unready for moments":   {during("unready", time.Second, 3*time.Second), nil},
		"unready for good":      {during("unready", forever, forever), []int{1, 6, 16, 36, 66, 96}},
		"unready twice":         {during("unready", 20*time.Second, time.Minute), []int{1, 6, 16, 61, 66, 76}},
		"unready, serves reads": {during("reading", forever, forever), nil},
		"stopping":              {during("stopping", forever, forever), []int{0, 5, 15, 35, 65, 95}},
	} {
		if got := dismissals(t, c.state); !slices.Equal(got, c.want) {
			t.Errorf("%s: sent away after %v s, want %v", name, got, c.want)
		}
	}
	if got := dismissals(t, during("unready", 2*time.Second, 3*time.Second)); len(got) == 0 || len(got) > int(2*time.Minute/firstRoundPause) {
		t.Errorf("flapping: sent away after %v s", got)
	}
}

func TestARoundSpreadsItsReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, ended := newDismisser(), make(chan time.Time, cohortCount)
		for range cohortCount {
			context.AfterFunc(d.join(), func() { ended <- time.Now() })
		}
		d.endLiveReads(t.Context())
		moments := map[time.Time]bool{}
		for range cohortCount {
			moments[<-ended] = true
		}
		if len(moments) != cohortCount {
			t.Errorf("%d readers ended at %d moments", cohortCount, len(moments))
		}
	})
}

func TestARoundEndsEveryKindOfLiveRead(t *testing.T) {
	for _, version := range []int{1, 2} {
		s := serveDocument(t, version, nil)
		s.create("s", "text/plain", "x")
		reads := [][3]string{
			{"GET", "s?offset=now&live=sse"}, {"GET", "s?offset=now&live=long-poll"},
			{"GET", cursorsURL + "&offset=now&live=sse"}, {"GET", cursorsURL + "&offset=now&live=long-poll"},
			{"GET", followPath}, {"POST", followPath, listOf("s")},
		}
		ended := make(chan reply, len(reads))
		for _, read := range reads {
			go func() { ended <- s.do(read[0], read[1], read[2]) }()
		}
		d := s.h.tracker.dismisser
		for int(d.joined.Load()) < len(reads) {
			runtime.Gosched()
		}
		hurried, cancel := context.WithCancel(t.Context())
		cancel()
		d.round.Store(new(time.Now()))
		for left := len(reads); left > 0; {
			d.endLiveReads(hurried)
			select {
			case r := <-ended:
				if left--; r.status/100 != 2 {
					t.Errorf("HTTP/%d: %+v", version, r)
				}
			case <-time.After(10 * time.Millisecond):
				// The last reader may have joined after the round.
			}
		}

		d.round.Store(nil)
		_, later := s.tail("s?offset=now&live=sse")
		later.next()
		s.push("s", "text/plain", "y", false)
		later.expect("data", "y")
	}
}

// A long-poll's client must not send its next request to the same server.
func TestADismissedLongPollClosesItsConnection(t *testing.T) {
	for _, path := range []string{"doc?offset=now&live=long-poll", cursorsURL + "&offset=now&live=long-poll"} {
		s := serveDocument(t, 1, nil)
		go func() {
			for s.h.LiveReaders() == 0 {
				runtime.Gosched()
			}
			s.h.DismissAll()
		}()
		res := s.open("GET", path, "")
		if res.Body.Close(); res.StatusCode != http.StatusNoContent || !res.Close {
			t.Errorf("%s: %s, closes: %t", path, res.Status, res.Close)
		}
	}
}

// If every server is unready, a client must not need a new connection for each request.
func TestARoundClosesOnlyOlderConnections(t *testing.T) {
	s := serve(t, nil)
	front := httptest.NewUnstartedServer(s.h)
	front.Listener = conns.New(front.Listener, conns.Options{})
	front.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return conns.Context(ctx, c) }
	front.Start()
	defer front.Close()
	expect := func(when string, closes bool) {
		t.Helper()
		res, err := front.Client().Get(front.URL)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, res.Body) // so that the connection is kept
		if res.Body.Close(); res.Close != closes {
			t.Errorf("%s: closes: %t", when, res.Close)
		}
	}
	expect("ready", false)
	s.h.tracker.dismisser.round.Store(new(time.Now()))
	expect("after a round", true)
	expect("on a new connection", false)
	s.h.DismissAll()
	expect("stopping", true)
	expect("stopping, on a new connection", true)
}
