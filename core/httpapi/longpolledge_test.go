package httpapi

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

// edgePoll is a long-poll that waits at the known tail of the stream s, after "old". Its hub gets
// only the events that the test passes on, as the hub of an edge may.
type edgePoll struct {
	*server
	hub      *feed.Hub
	hasRead  bool // the poll has made its read before the test began
	reads    int
	revoke   func()
	answered chan reply
}

// pollCursor is ahead of the clock, so the next cursor depends on the position of the response.
const pollCursor = 1 << 30

// eachEdgePoll runs a test for each time at which a long-poll at a known tail may read.
func eachEdgePoll(t *testing.T, test func(p *edgePoll)) {
	for _, c := range []struct {
		name         string
		shared, late bool
	}{{"alone", false, false}, {"gathered", true, false}, {"late", true, true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newEdgePoll(t)
				other, err := p.hub.Watch(nameOf("s"))
				if err != nil {
					t.Fatal(err)
				}
				p.hint(1, 0, "old")
				if c.late {
					time.Sleep(gatherPolls)
				}
				if c.shared {
					defer other.Close()
				} else {
					other.Close() // the topic lingers
				}
				go func() { p.answered <- p.poll() }()
				time.Sleep(2 * gatherPolls)
				synctest.Wait()
				if p.hasRead = p.reads > 0; p.hasRead == c.late {
					t.Errorf("the poll has read %d times", p.reads)
				}
				defer p.h.DismissAll()
				test(p)
			})
		})
	}
}

func newEdgePoll(t *testing.T) *edgePoll {
	p := &edgePoll{
		server:   &server{t: t, store: httpapitest.New()},
		hub:      feed.NewHub(feed.Options{Linger: time.Second}),
		answered: make(chan reply, 1),
	}
	grant := access.Grant{Watch: func(live bool, revoked func()) func() {
		if live {
			p.revoke = revoked
		}
		return func() {}
	}}
	p.h = newHandler(p.store, func(o *Options) {
		o.Tails, o.IsTail = p.hub, p.hub.IsTail
		o.Access = grantFunc(func() access.Grant { return grant })
	})
	p.store.Before = func(op string, _ stream.Name) error {
		if op == "read" {
			p.reads++
		}
		return nil
	}
	p.expect(p.request("PUT", "s", "old"), http.StatusCreated)
	return p
}

func (p *edgePoll) request(method, path, body string) reply {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, Root+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "text/plain")
	p.h.ServeHTTP(w, r)
	return reply{w.Code, w.Header(), w.Body.String()}
}

func (p *edgePoll) poll() reply {
	return p.request("GET", "s?live=long-poll&offset="+offset(3)+"&cursor="+strconv.Itoa(pollCursor), "")
}

// hint passes on an append to the nth stream that was made.
func (p *edgePoll) hint(n, from uint64, data string) {
	p.pass(stream.Event{ID: place(n, 0).Incarnation, From: from, To: from + uint64(len(data)), Data: []byte(data)})
}

func (p *edgePoll) pass(e stream.Event) {
	e.Name = nameOf("s")
	p.hub.Hint(&e)
	synctest.Wait()
}

// answer returns the response, which must not need any more time.
func (p *edgePoll) answer() reply {
	p.t.Helper()
	synctest.Wait()
	if len(p.answered) == 0 {
		p.t.Fatal("the poll still waits")
	}
	return <-p.answered
}

// expectAsRead requires the response that a poll gets if it finds its data by a read. A cache may
// give either one to the clients of the other.
func (p *edgePoll) expectAsRead(body string) reply {
	p.t.Helper()
	got := p.answer()
	if p.hasRead && p.reads > 1 {
		p.t.Errorf("%d reads, although the events had the data", p.reads)
	}
	if want := p.poll(); got.body != body || !reflect.DeepEqual(got, want) {
		p.t.Errorf("got %v, want %v with %q", got, want, body)
	}
	return got
}

const cachedPoll = "public, max-age=0, s-maxage=1" + neverStale

func TestAnEdgePollHasTheHeadersOfARead(t *testing.T) {
	t.Run("append", func(t *testing.T) {
		eachEdgePoll(t, func(p *edgePoll) {
			p.push("s", "text/plain", "new", false)
			p.hint(1, 3, "new")
			cursor := formatCursor(p.h.reads.polls.cursors.next(pollCursor, 6))[0]
			p.expect(p.expectAsRead("new"), 200, "Etag", `"4096:3:6"`, hStreamUpToDate, "true",
				hStreamCursor, cursor, "Cache-Control", cachedPoll)
		})
	})
	for data, tag := range map[string]string{"end": `"4096:3:6:c"`, "": ""} {
		t.Run("close with "+strconv.Quote(data), func(t *testing.T) {
			eachEdgePoll(t, func(p *edgePoll) {
				p.push("s", "text/plain", data, true)
				p.pass(stream.Event{ID: place(1, 0).Incarnation, From: 3, To: 3 + uint64(len(data)), Data: []byte(data), Closed: true})
				r := p.expectAsRead(data)
				p.expect(r, r.status, "Etag", tag, hStreamUpToDate, "true", hStreamClosed, "true",
					hStreamCursor, "", "Cache-Control", "public, max-age=60")
			})
		})
	}
}

func TestAnEdgePollSkipsNoLostEvent(t *testing.T) {
	eachEdgePoll(t, func(p *edgePoll) {
		p.push("s", "text/plain", "one", false)
		p.push("s", "text/plain", "two", false)
		p.hint(1, 6, "two")
		// The feed reads the stream, and publishes only the tail if the bytes are many.
		p.hub.Publish([]stream.Event{{Name: nameOf("s"), ID: place(1, 0).Incarnation, From: 9, To: 9}})
		p.hasRead = false
		p.expect(p.expectAsRead("onetwo"), 200, "Etag", `"4096:3:9"`, hStreamUpToDate, "true")
	})
}

func TestAnEdgePollKeepsReorderedEventsInOrder(t *testing.T) {
	eachEdgePoll(t, func(p *edgePoll) {
		p.push("s", "text/plain", "one", false)
		p.push("s", "text/plain", "two", false)
		p.hint(1, 6, "two")
		p.hint(1, 0, "old")
		p.hint(1, 3, "one")
		// Both appends began after the request, so the response may have only the first.
		body, next := "onetwo", offset(9)
		if p.hasRead {
			body, next = "one", offset(6)
		}
		r := p.answer()
		p.expect(r, 200, hStreamNextOffset, next, "Cache-Control", cachedPoll)
		if r.body != body {
			p.t.Errorf("got %q, want %q", r.body, body)
		}
	})
}

// The deletion's event is lost, and the new stream has an append at the poll's position.
func TestAnEdgePollTakesNoEventOfASuccessor(t *testing.T) {
	eachEdgePoll(t, func(p *edgePoll) {
		p.expect(p.request("DELETE", "s", ""), http.StatusNoContent)
		p.expect(p.request("PUT", "s", "abc"), http.StatusCreated)
		p.push("s", "text/plain", "new", false)
		p.hint(2, 3, "new")
		got, want := p.answer(), p.poll()
		if got.status < 400 || got.status != want.status {
			p.t.Errorf("got %v, want %v", got, want)
		}
		p.expect(got, want.status, "Cache-Control", "no-store", "Etag", "", hStreamUpToDate, "")
	})
}

func TestAnEdgePollEndsWithItsAccess(t *testing.T) {
	eachEdgePoll(t, func(p *edgePoll) {
		p.revoke()
		p.expect(p.answer(), 204, hStreamNextOffset, offset(3), "Etag", "")
		if p.reads != 1 {
			p.t.Errorf("%d reads", p.reads)
		}
	})
}

// Access may also end while the first read is in progress.
func TestAnEdgePollThatIsRevokedInItsReadDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newEdgePoll(t)
		p.store.Before = func(string, stream.Name) error { p.revoke(); return nil }
		began := time.Now()
		p.expect(p.poll(), 204, hStreamNextOffset, offset(3))
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the poll waited for %v", waited)
		}
	})
}
