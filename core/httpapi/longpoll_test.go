package httpapi

import (
	"context"
	"strconv"
	"testing"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/stream"
)

func TestLongPollAnswersAtOnce(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "hello")
	r := s.do("GET", "s?live=long-poll&offset=-1", "")
	s.expect(r, 200, hStreamNextOffset, offset(5), hStreamUpToDate, "true", "Etag", `"4096:0:5"`)
	if r.body != "hello" || r.header.Get(hStreamCursor) == "" {
		t.Errorf("read %q with cursor %q", r.body, r.header.Get(hStreamCursor))
	}
	s.push("s", "", "", true)
	for _, at := range []string{offset(5), "now"} {
		s.expect(s.do("GET", "s?live=long-poll&offset="+at, ""), 204, hStreamClosed, "true",
			hStreamUpToDate, "true", hStreamNextOffset, offset(5), hStreamCursor, "")
	}
	s.expect(s.do("GET", "none?live=long-poll&offset=now", ""), 404)
}

// What happens between the read and the wait must end the wait. A server that
// watches too late hangs here.
func TestLongPollBetweenReadAndWait(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(*testing.T, *server)
		want func(*server, reply)
	}{
		{
			"append",
			func(t *testing.T, s *server) { s.push("s", "text/plain", "new", false) },
			func(s *server, r reply) {
				s.expect(r, 200, hStreamNextOffset, offset(6), hStreamUpToDate, "true", hStreamClosed, "", "Content-Length", "3")
			},
		},
		{
			"append and close",
			func(t *testing.T, s *server) { s.push("s", "text/plain", "new", true) },
			func(s *server, r reply) {
				s.expect(r, 200, hStreamNextOffset, offset(6), hStreamClosed, "true", "Etag", `"4096:3:6:c"`)
			},
		},
		{
			"close",
			func(t *testing.T, s *server) { s.push("s", "", "", true) },
			func(s *server, r reply) { s.expect(r, 204, hStreamNextOffset, offset(3), hStreamClosed, "true") },
		},
		{
			"delete",
			func(t *testing.T, s *server) {
				if err := s.store.Delete(context.Background(), nameOf("s")); err != nil {
					t.Error(err)
				}
			},
			func(s *server, r reply) { s.expect(r, 404) },
		},
		{
			"leadership",
			func(t *testing.T, s *server) {
				s.store.Hub.Wake(func(stream.Name) bool { return true })
				s.push("s", "text/plain", "new", false)
			},
			func(s *server, r reply) { s.expect(r, 200, hStreamNextOffset, offset(6)) },
		},
		{
			"drain",
			func(t *testing.T, s *server) { s.h.DismissAll() },
			func(s *server, r reply) {
				s.expect(r, 204, hStreamNextOffset, offset(3), hStreamUpToDate, "true", hStreamClosed, "")
			},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			reader := &hookedReader{}
			s := serve(t, func(o *Options) { reader.Reader, o.Reader = o.Reader, reader })
			s.create("s", "text/plain", "old")
			reader.after = once(func() { c.do(t, s) })
			c.want(s, s.do("GET", "s?live=long-poll&offset="+offset(3), ""))
		})
	}
}

// TestLongPollAtAKnownTail waits before it reads the stream, and reads it once for any answer.
func TestLongPollAtAKnownTail(t *testing.T) {
	for _, c := range []struct {
		name   string
		do     func(*server)
		status int
		next   string
	}{
		{"append", func(s *server) { s.push("s", "text/plain", "new", false) }, 200, offset(6)},
		{"close", func(s *server) { s.push("s", "", "", true) }, 204, offset(3)},
		{"delete", func(s *server) {
			if err := s.store.Delete(context.Background(), nameOf("s")); err != nil {
				s.t.Error(err)
			}
		}, 404, ""},
		{"drain", func(s *server) { s.h.DismissAll() }, 204, offset(3)},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s *server
			reads, asked := 0, 0
			s = serve(t, func(o *Options) {
				o.IsTail = func(name stream.Name, at stream.Offset) bool {
					asked++
					if name != nameOf("s") || at != place(1, 3) || reads > 0 {
						t.Errorf("asked about %s at %s after %d reads", name, at, reads)
					}
					c.do(s) // after the watch has begun
					return true
				}
			})
			s.create("s", "text/plain", "old")
			s.watchToo("s")
			s.store.Before = func(op string, _ stream.Name) error {
				if op == "read" {
					reads++
				}
				return nil
			}
			s.expect(s.do("GET", "s?live=long-poll&offset="+offset(3), ""), c.status, hStreamNextOffset, c.next)
			if reads != 1 || asked != 1 {
				t.Errorf("%d reads, asked %d times", reads, asked)
			}
		})
	}
}

// watchToo adds another reader to a stream, until the test ends.
func (s *server) watchToo(path string) {
	s.t.Helper()
	watch, err := s.store.Hub.Watch(nameOf(path))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(watch.Close)
}

// An event that was on its way when a long-poll began may be older than an acknowledged append. So
// the response needs a read, even if the feed has shown the client's offset as the tail.
func TestLongPollTrustsNoKnownTail(t *testing.T) {
	for _, shared := range []bool{false, true} {
		var s *server
		s = serve(t, func(o *Options) {
			o.IsTail = func(name stream.Name, _ stream.Offset) bool {
				s.store.Hub.Publish([]stream.Event{{Name: name, ID: place(1, 3).Incarnation, From: 3, To: 6, Data: []byte("new")}})
				return true
			}
		})
		s.create("s", "text/plain", "old")
		s.push("s", "text/plain", "new", false)
		s.push("s", "text/plain", "end", true)
		if shared {
			s.watchToo("s")
		}
		s.expect(s.do("GET", "s?live=long-poll&offset="+offset(3), ""), 200, hStreamNextOffset, offset(9), hStreamClosed, "true")
	}
}

func TestLongPollTimesOut(t *testing.T) {
	s := serve(t, func(o *Options) { o.LongPoll = 1 })
	s.create("s", "application/json", "[1]")
	r := s.do("GET", "s?live=long-poll&offset=now", "")
	s.expect(r, 204, hStreamNextOffset, offset(3), hStreamUpToDate, "true", hStreamClosed, "", "Cache-Control", "no-store")
	if _, err := strconv.Atoi(r.header.Get(hStreamCursor)); err != nil {
		t.Errorf("cursor: %v", err)
	}
}

// An answer that events brought is the same as one that was read.
func TestLongPollOfEventsIsAPage(t *testing.T) {
	reader := &hookedReader{}
	s := serve(t, func(o *Options) { reader.Reader, o.Reader = o.Reader, reader })
	s.create("s", "application/json", "[]")
	reads := 0
	reader.after = func(*store.Page) {
		if reads++; reads == 1 {
			s.push("s", "application/json", "1,\n", false)
			s.push("s", "application/json", "{\"a\":2},\n3,\n", false)
		}
	}
	polled := s.do("GET", "s?live=long-poll&offset=-1", "")
	if reads != 1 {
		t.Errorf("the stream was read %d times", reads)
	}
	read := s.do("GET", "s", "")
	if polled.body != read.body || polled.body != "[1,\n{\"a\":2},\n3]" {
		t.Errorf("polled %q, read %q", polled.body, read.body)
	}
	for _, name := range []string{"Etag", hStreamNextOffset, hStreamUpToDate, "Content-Type"} {
		s.expect(polled, 200, name, read.header.Get(name))
	}
}

func TestCursors(t *testing.T) {
	now := time.Unix(cursorEpoch+20*1000, 0)
	h := newHandler(httpapitest.New(), func(o *Options) { o.Now = func() time.Time { return now } })
	for client, want := range map[uint64]uint64{0: 1000, 1: 1000, 999: 1000} {
		if got := h.reads.polls.cursors.next(client, 7); got != want {
			t.Errorf("cursor after %d is %d, want %d", client, got, want)
		}
	}
	for client := uint64(1000); client < 1100; client++ {
		if got := h.reads.polls.cursors.next(client, 7); got <= client || got > client+maxJitter {
			t.Errorf("cursor after %d is %d", client, got)
		}
	}
	if want := time.Date(2024, 10, 9, 0, 0, 0, 0, time.UTC).Unix(); want != cursorEpoch {
		t.Errorf("the epoch is %d, want %d", cursorEpoch, want)
	}
}

// A client that has got one answer less than others, because it came late, mostly sends the
// same cursor as they after a few more.
func TestCursorsMeet(t *testing.T) {
	h := newHandler(httpapitest.New(), func(o *Options) { o.Now = func() time.Time { return time.Unix(cursorEpoch, 0) } })
	met := 0
	for late := range uint64(100) {
		ahead := h.reads.polls.cursors.next(late, 0)
		for position := range uint64(20) {
			late, ahead = h.reads.polls.cursors.next(late, position), h.reads.polls.cursors.next(ahead, position)
		}
		if late == ahead {
			met++
		}
	}
	if met < 80 {
		t.Errorf("%d of 100 met", met)
	}
}
