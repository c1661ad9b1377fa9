package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/stream"
)

// earlyFixture is a handler in virtual time, with the stream "s". Connections, clusters and event
// loops are tested in integration/sim.
type earlyFixture struct {
	t             *testing.T
	store         *httpapitest.Store
	handler       *Handler
	attempts      atomic.Int32 // appends that the handler has proposed
	failure       atomic.Pointer[error]
	requests      int // each has a connection of its own
	beforeAttempt func()
	// resent turns a refusal into an unknown outcome, as a node does that has resent the command.
	resent bool
	store.Writer
}

// Append implements store.Writer.
func (h *earlyFixture) Append(ctx context.Context, c *stream.Command) (stream.Result, error) {
	h.attempts.Add(1)
	if err := h.failure.Load(); err != nil {
		time.Sleep(2 * earlyWait)
		return stream.Result{}, *err
	}
	if h.beforeAttempt != nil {
		h.beforeAttempt()
	}
	result, err := h.store.Append(ctx, c)
	if err != nil && h.resent {
		err = store.Unavailable("the outcome is unknown")
	}
	return result, err
}

// Allow implements access.Policy. A header names the client.
func (*earlyFixture) Allow(r *http.Request, _ access.Operation, _ string) (access.Grant, error) {
	return access.Grant{Client: r.Header.Get("From")}, nil
}

func testEarlyAppends(t *testing.T, change func(*Options), test func(*earlyFixture)) {
	synctest.Test(t, func(t *testing.T) {
		h := &earlyFixture{t: t, store: httpapitest.New()}
		h.Writer = h.store
		h.handler = newHandler(h.store, func(o *Options) {
			if o.Writer, o.Access = h, h; change != nil {
				change(o)
			}
		})
		h.expect(h.start(h.t.Context(), http.MethodPut, ""), http.StatusCreated, 0)
		test(h)
		time.Sleep(3 * earlyWait)
		waits, memory := h.handler.appends.waits, h.handler.appends.bodies.memory.all
		if waits.charged.Load() != 0 || len(waits.producers)+len(waits.clients)+h.store.Hub.Watches() != 0 || memory.Free() != memory.Size() {
			t.Error("a wait has not released everything")
		}
	})
}

type timedResponse struct {
	*httptest.ResponseRecorder
	took time.Duration
}

// start returns when a request has been answered, or waits.
func (h *earlyFixture) start(ctx context.Context, method, body string, headers ...string) <-chan timedResponse {
	r := httptest.NewRequestWithContext(ctx, method, Root+"s", strings.NewReader(body))
	h.requests++
	r.RemoteAddr = fmt.Sprint("192.0.2.1:", h.requests)
	r.Header.Set("Content-Type", "text/plain")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	answered, began := make(chan timedResponse, 1), time.Now()
	go func() {
		w := httptest.NewRecorder()
		h.handler.ServeHTTP(w, r)
		answered <- timedResponse{w, time.Since(began)}
	}()
	synctest.Wait()
	return answered
}

// produce starts an append of the producer "p". seq is a number or a range.
func (h *earlyFixture) produce(epoch int, seq any, headers ...string) <-chan timedResponse {
	name := "Producer-Seq"
	if _, isRange := seq.(string); isRange {
		name = "Producer-Seq-Range"
	}
	own := []string{"Producer-Id", "p", "Producer-Epoch", fmt.Sprint(epoch), name, fmt.Sprint(seq)}
	return h.start(h.t.Context(), http.MethodPost, "x", append(own, headers...)...)
}

func (h *earlyFixture) expect(answered <-chan timedResponse, status int, took time.Duration) timedResponse {
	h.t.Helper()
	got := <-answered
	if got.Code != status || got.took != took {
		h.t.Errorf("%d after %v, want %d after %v: %s", got.Code, got.took, status, took, got.Body)
	}
	return got
}

func (h *earlyFixture) expectAttempts(most int32) {
	h.t.Helper()
	if got := h.attempts.Load(); got > most {
		h.t.Errorf("%d proposals, want at most %d", got, most)
	}
}

const lateBy = 100 * time.Millisecond

func TestAnEarlyAppendWaitsForItsPredecessor(t *testing.T) {
	for name, c := range map[string]struct {
		epoch       int
		late, early any
		headers     []string
	}{
		"next number":     {0, 1, 2, nil},
		"new epoch":       {1, 0, 1, nil},
		"ranges":          {0, "1-20", "21-40", nil},
		"closing":         {0, 1, 2, []string{"Stream-Closed", "true"}},
		"expected offset": {0, 1, 2, []string{"Stream-Expected-Offset", offset(2)}},
	} {
		t.Run(name, func(t *testing.T) {
			testEarlyAppends(t, nil, func(h *earlyFixture) {
				h.expect(h.produce(0, 0), http.StatusOK, 0)
				early := h.produce(c.epoch, c.early, c.headers...)
				time.Sleep(lateBy)
				h.expect(h.produce(c.epoch, c.late), http.StatusOK, 0)
				h.expect(early, http.StatusOK, lateBy)
				h.expectAttempts(4)
			})
		})
	}
}

func TestEarlyAppendsOfANewProducerAreProposedInTurn(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		var waiting []<-chan timedResponse
		for seq := 1; seq <= maxWaiting; seq++ {
			waiting = append(waiting, h.produce(0, seq))
		}
		h.expect(h.produce(0, maxWaiting+1), http.StatusConflict, 0)
		h.expect(h.produce(0, 0), http.StatusOK, 0)
		for _, each := range waiting {
			h.expect(each, http.StatusOK, 0)
		}
		h.expectAttempts(2*maxWaiting + 2)
	})
}

func TestARealGapGetsTheSameRefusalWithoutPolling(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		h.expect(h.produce(0, 0), http.StatusOK, 0)
		got := h.expect(h.produce(0, 1+maxEarly), http.StatusConflict, earlyWait)
		h.expect(h.produce(1, 1), http.StatusBadRequest, earlyWait)
		h.expectAttempts(3)

		h.handler.appends.waits.limit = 0
		want := h.expect(h.produce(0, 1+maxEarly), http.StatusConflict, 0)
		if fmt.Sprint(got.Header(), got.Body) != fmt.Sprint(want.Header(), want.Body) || got.Header().Get(hProducerExpected) != "1" {
			t.Errorf("got %v %s, want %v %s", got.Header(), got.Body, want.Header(), want.Body)
		}
	})
}

func TestWhatNoPredecessorCanHelpIsRefusedAtOnce(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		h.expect(h.produce(1, "0-3"), http.StatusOK, 0)
		h.expect(h.produce(0, 5), http.StatusForbidden, 0)
		h.expect(h.produce(1, "3-5"), http.StatusConflict, 0)
		h.expect(h.produce(1, 5+maxEarly), http.StatusConflict, 0)
		h.expect(h.produce(0, 1, "Producer-Id", "ursula-stream-copy:1f"), http.StatusConflict, 0)
		h.expect(h.produce(0, 1, "Producer-Id", "__ds-tmp-forgotten"), http.StatusConflict, 0)
	})
}

func TestAnEarlyAppendsWaitEndsWithWhatRefusesItsAppend(t *testing.T) {
	for status, change := range map[int]func(*earlyFixture){
		http.StatusForbidden: func(h *earlyFixture) { h.produce(1, 0) },
		http.StatusConflict:  func(h *earlyFixture) { push(h.t, h.store, "s", "", "", true) },
		http.StatusNotFound:  func(h *earlyFixture) { h.start(h.t.Context(), http.MethodDelete, "") },
	} {
		testEarlyAppends(t, nil, func(h *earlyFixture) {
			early := h.produce(0, 1)
			time.Sleep(lateBy)
			change(h)
			h.expect(early, status, lateBy)
		})
	}
}

func TestAPredecessorBeforeTheWatchIsNoticed(t *testing.T) {
	var before func()
	watchLate := func(o *Options) { o.Tails = hookedTails{o.Tails, &before} }
	testEarlyAppends(t, watchLate, func(h *earlyFixture) {
		before = func() {
			c := stream.Command{Op: stream.OpAppend, Name: nameOf("s"), Data: []byte("x"), ContentType: "text/plain"}
			c.Producer.ID = "p"
			_, _ = h.store.Append(h.t.Context(), &c) // the status below shows a failure
		}
		h.expect(h.produce(0, 1), http.StatusOK, 0)
	})
}

type hookedTails struct {
	Tails
	before *func()
}

func (h hookedTails) Watch(name stream.Name) (*feed.Watch, error) {
	(*h.before)()
	return h.Tails.Watch(name)
}

func TestOtherWritersPromptFewAttemptsAndDelayNone(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		write := func(d time.Duration) {
			for range d / time.Millisecond {
				push(t, h.store, "s", "text/plain", "y", false)
				time.Sleep(time.Millisecond)
			}
		}
		early := h.produce(0, 1)
		write(earlyWait)
		h.expect(early, http.StatusConflict, earlyWait)
		h.expectAttempts(11)

		early = h.produce(0, 1)
		write(lateBy)
		h.expect(h.produce(0, 0), http.StatusOK, 0)
		h.expect(early, http.StatusOK, lateBy)
	})
}

// Rate limits count a request once, however often its body is written to the log.
func TestAProducerCannotPromptAttemptsWithoutEnd(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		const small = 100
		early := h.produce(0, "1000-1999")
		for seq := range small {
			h.expect(h.produce(0, seq), http.StatusOK, 0)
		}
		h.expectAttempts(small + 13)
		h.expect(h.produce(0, "100-999"), http.StatusOK, 0)
		h.expect(early, http.StatusOK, 0)
	})
}

func TestAnUnknownOutcomeOfAnEarlyAppendIsNotAGap(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		early := h.produce(0, 1)
		err := store.Unavailable("the outcome is unknown")
		h.failure.Store(&err)
		push(t, h.store, "s", "text/plain", "y", false)
		h.expect(early, http.StatusServiceUnavailable, 2*earlyWait)
	})
}

func TestAnEarlyAppendsWaitEndsWhenItsClientLeaves(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		ctx, hangUp := context.WithCancel(h.t.Context())
		early := h.start(ctx, http.MethodPost, "x", "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "1")
		hangUp()
		h.expect(early, http.StatusConflict, 0)
		h.expectAttempts(1)
	})
}

func TestADrainWaitsForAnEarlyAppend(t *testing.T) {
	testEarlyAppends(t, nil, func(h *earlyFixture) {
		early, began := h.produce(0, 1), time.Now()
		if err := h.handler.Drain(h.t.Context()); err != nil || time.Since(began) != earlyWait {
			t.Errorf("drained after %v: %v", time.Since(began), err)
		}
		h.expect(early, http.StatusConflict, earlyWait)
	})
}

func TestOneClientCannotUseUpTheMemoryOrTheWatchesWithEarlyAppends(t *testing.T) {
	const budget, watches = 4 << 20, 160
	for _, size := range []int{1, 100 << 10} {
		testEarlyAppends(t, func(o *Options) { o.InFlight, o.LiveReaders = budget, watches }, func(h *earlyFixture) {
			memory := h.handler.appends.bodies.memory.all
			flood := func(client string) (waiting int64) {
				for i := range 40 {
					headers := []string{"From", client, "Producer-Id", fmt.Sprint(client, i), "Producer-Epoch", "0", "Producer-Seq", "1"}
					if len(h.start(h.t.Context(), http.MethodPost, strings.Repeat("x", size), headers...)) == 0 {
						waiting++
					}
				}
				return waiting
			}
			waiting := flood("greedy")
			if used := budget - memory.Free(); waiting == 0 || used < waiting*int64(size+waitOverhead) || used > budget/waitShare/2 {
				t.Errorf("%d waiting bodies of %d bytes take %d bytes", waiting, size, used)
			}
			if flood("other") == 0 {
				t.Error("another client's appends do not wait")
			}
			for i := range 20 {
				flood(fmt.Sprint("client", i))
			}
			if used := budget - memory.Free(); used > budget/waitShare || h.store.Hub.Watches() > watches/waitShare {
				t.Errorf("early appends take %d bytes and %d watches", used, h.store.Hub.Watches())
			}
		})
	}
}
