package httpapi

import (
	"context"
	"net/http"
	"testing"

	"ursula/core/feed"
	"ursula/core/stream"
)

// blindTails has no watch to spare, so an early append learns nothing from the feed.
type blindTails struct{ Tails }

func (blindTails) Watch(stream.Name) (*feed.Watch, error) { return nil, feed.ErrTooManyWaiters }

func withoutWatches(o *Options) { o.Tails = blindTails{o.Tails} }

// replace deletes the stream and creates it again, without a pause in which a wait could notice.
func (h *earlyFixture) replace(identity string) {
	h.t.Helper()
	create := stream.Command{Op: stream.OpCreate, Name: nameOf("s"), ContentType: "text/plain", Expiry: stream.Forever()}
	create.Identity = identity
	if err := h.store.Delete(h.t.Context(), create.Name); err != nil {
		h.t.Fatal(err)
	}
	if _, err := h.store.Create(h.t.Context(), &create); err != nil {
		h.t.Fatal(err)
	}
}

func (h *earlyFixture) identity() string {
	h.t.Helper()
	info, err := h.store.Head(h.t.Context(), nameOf("s"))
	if err != nil {
		h.t.Fatal(err)
	}
	return info.Identity()
}

// expectOriginalRefusal waits for the answer to an append whose stream lacked the number 1.
func (h *earlyFixture) expectOriginalRefusal(answered <-chan timedResponse) {
	h.t.Helper()
	got := <-answered
	if got.Code != http.StatusConflict || got.Header().Get(hProducerExpected) != "1" || got.Header().Get("Connection") != "close" {
		h.t.Errorf("%d %v, want 409 that expects the number 1 and closes the connection", got.Code, got.Header())
	}
}

func TestEarlyAppendsOutlastARenewal(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		h.expect(h.produce(0, 0), http.StatusOK, 0)
		h.store.Renew()
		second, third := h.produce(0, 2), h.produce(0, 3)
		h.expect(h.produce(0, 1), http.StatusOK, 0)
		h.expect(second, http.StatusOK, 0)
		h.expect(third, http.StatusOK, 0)
	})
}

func TestAnEarlyAppendStaysOutOfTheNextStream(t *testing.T) {
	for name, sameIdentity := range map[string]bool{"new identity": false, "same identity": true} {
		t.Run(name, func(t *testing.T) {
			testEarlyAppends(t, withoutWatches, func(h *earlyFixture) {
				h.expect(h.produce(0, 0), http.StatusOK, 0)
				second, third := h.produce(0, 2), h.produce(0, 3)
				if sameIdentity {
					h.replace(h.identity())
				} else {
					h.replace("")
				}
				for seq := range 5 {
					h.expect(h.produce(0, seq), http.StatusOK, 0) // 204 if it is displaced
				}
				h.expectOriginalRefusal(second)
				h.expectOriginalRefusal(third)
			})
		})
	}
}

func TestAnAttemptThatIsOvertakenByTheNextStreamIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		sameIdentity bool
		written      uint64 // appends of the producer in the next stream
	}{
		"its number is next":          {written: 2},
		"its number is used":          {written: 3},
		"same identity, number used":  {sameIdentity: true, written: 3},
		"same identity, number early": {sameIdentity: true},
	} {
		t.Run(name, func(t *testing.T) {
			testEarlyAppends(t, nil, func(h *earlyFixture) {
				h.expect(h.produce(0, 0), http.StatusOK, 0)
				early := h.produce(0, 2)
				h.beforeAttempt = func() {
					if c.sameIdentity {
						h.replace(h.identity())
					} else {
						h.replace("")
					}
					for seq := range c.written {
						h.appendElsewhere(seq)
					}
				}
				h.appendElsewhere(1)
				h.expectOriginalRefusal(early)
				if info, _ := h.store.Head(t.Context(), nameOf("s")); info.Tail != c.written {
					t.Errorf("the next stream has %d bytes, want %d", info.Tail, c.written)
				}
			})
		})
	}
}

func TestAnUnknownOutcomeIsNoRefusalInTheNextStream(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		h.expect(h.produce(0, 0), http.StatusOK, 0)
		early := h.produce(0, 2)
		h.beforeAttempt = func() {
			h.appendElsewhere(2) // the attempt is stored, and its result is lost
			h.replace(h.identity())
			h.resent = true
		}
		h.appendElsewhere(1)
		h.expect(early, http.StatusServiceUnavailable, 0)
	})
}

func TestATurnFromBeforeTheNextStreamDoesNotLeadIntoIt(t *testing.T) {
	for name, written := range map[string]int{"the attempt in flight is refused": 3, "it is stored": 2} {
		t.Run(name, func(t *testing.T) {
			testEarlyAppends(t, withoutWatches, func(h *earlyFixture) {
				h.expect(h.produce(0, 0), http.StatusOK, 0)
				second, third := h.produce(0, 2), h.produce(0, 3)
				slowAttempt, release := h.attempts.Load()+2, make(chan struct{})
				h.beforeAttempt = func() {
					if h.attempts.Load() == slowAttempt {
						<-release
					}
				}
				h.expect(h.produce(0, 1), http.StatusOK, 0)
				// The client repeats the second append, so the third has its turn while it still
				// waits for the slow attempt of the second.
				h.expect(h.produce(0, 2), http.StatusOK, 0)
				h.replace(h.identity())
				for seq := range written {
					h.expect(h.produce(0, seq), http.StatusOK, 0)
				}
				close(release)
				<-second
				h.expectOriginalRefusal(third)
				h.expect(h.produce(0, 3), http.StatusOK, 0) // 204 if it is displaced
			})
		})
	}
}

// appendElsewhere is an append of the producer "p" through another server.
func (h *earlyFixture) appendElsewhere(seq uint64) {
	c := stream.Command{Op: stream.OpAppend, Name: nameOf("s"), Data: []byte("x"), ContentType: "text/plain"}
	c.Producer = stream.Producer{ID: "p", Seq: seq}
	if _, err := h.store.Append(context.Background(), &c); err != nil {
		h.t.Error(err)
	}
}

func TestOnlyTheEndOfItsStreamClosesAnEarlyAppendsConnection(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		if got := h.expect(h.produce(0, 1), http.StatusConflict, earlyWait); got.Header().Get("Connection") != "" {
			t.Errorf("a gap has the headers %v, want no Connection", got.Header())
		}
		early := h.produce(0, 1)
		h.start(t.Context(), http.MethodDelete, "")
		if got := h.expect(early, http.StatusNotFound, 0); got.Header().Get("Connection") != "close" {
			t.Errorf("a deletion has the headers %v, want Connection: close", got.Header())
		}
	})
}
