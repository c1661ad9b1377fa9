package httpapi

import (
	"strings"
	"testing"
)

// A limited answer ends at a message. One that is larger than the limit comes whole and alone.
func TestClientsLimitAnswers(t *testing.T) {
	s := serve(t, nil)
	s.create("j", "application/json", `[1,"long message",22,3]`)
	s.create("t", "text/plain", "aé€b")
	s.create("b", "application/octet-stream", "abcde")
	s.create("fork", "application/octet-stream", "fgh", hForkedFrom, Root+"b")
	for _, c := range []struct{ path, limit, want string }{
		{"j", "1", `[1] ["long message"] [22] [3]`},
		{"j", "8", `[1] ["long message"] [22,` + "\n" + `3]`},
		{"j", "1000", `[1,` + "\n" + `"long message",` + "\n" + `22,` + "\n" + `3]`},
		{"t", "3", "aé € b"},
		{"b", "2", "ab cd e"},
		{"fork", "4", "abcd efgh"},
		{"b", "5", "abcde"},
	} {
		var read []string
		for next := "-1"; ; {
			r := s.do("GET", c.path+"?max_bytes="+c.limit+"&offset="+next, "")
			s.expect(r, 200)
			s.expect(s.do("GET", c.path+"?max_bytes="+c.limit+"&offset="+next, "", "If-None-Match", r.header.Get("Etag")), 304,
				hStreamNextOffset, r.header.Get(hStreamNextOffset), hStreamUpToDate, r.header.Get(hStreamUpToDate))
			read = append(read, r.body)
			if next = r.header.Get(hStreamNextOffset); r.header.Get(hStreamUpToDate) == "true" {
				break
			}
		}
		if got := strings.Join(read, " "); got != c.want {
			t.Errorf("%s by %s: read %q, want %q", c.path, c.limit, got, c.want)
		}
	}
}

func TestBadLimitsAreRefused(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "x")
	for _, limit := range []string{"", "0", "-1", "+1", "1.5", "07", "x", "9007199254740992", "1&max_bytes=1"} {
		for _, mode := range []string{"", "&live=long-poll", "&live=sse"} {
			r := s.do("GET", "s?offset=-1&max_bytes="+limit+mode, "")
			if s.expect(r, 400, "Content-Type", "application/problem+json"); !strings.Contains(r.body, `"code":"invalid-parameter"`) {
				t.Errorf("%q%s: %s", limit, mode, r.body)
			}
		}
	}
}

// An event that is larger than the limit comes in several answers, too.
func TestLimitedLongPoll(t *testing.T) {
	reader := &hookedReader{}
	s := serve(t, func(o *Options) { reader.Reader, o.Reader = o.Reader, reader })
	s.create("s", "text/plain", "old")
	reader.after = once(func() { s.push("s", "text/plain", "newer", false) })
	for _, want := range []struct{ from, to uint64 }{{3, 5}, {5, 7}, {7, 8}} {
		r := s.do("GET", "s?live=long-poll&max_bytes=2&offset="+offset(want.from), "")
		if s.expect(r, 200, hStreamNextOffset, offset(want.to)); r.body != "oldnewer"[want.from:want.to] {
			t.Errorf("read %q from %d", r.body, want.from)
		}
	}
}

func TestLimitedEvents(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "€€")
	_, r := s.tail("s?live=sse&max_bytes=1&offset=-1")
	r.expect("data", "€", "control", control(3, ""), "data", "€", "control", control(6, upToDate))
	s.push("s", "text/plain", "abc", false)
	r.expect("data", "abc", "control", control(9, upToDate))
	s.push("s", "text/plain", "abcdefgh", false)
	r.expect("data", "abcd", "control", control(13, ""), "data", "efgh", "control", control(17, upToDate))
}

// TestLimitedEventsPassABrokenCharacter reads text in which a character breaks off, and the limit
// falls inside the next one.
func TestLimitedEventsPassABrokenCharacter(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "\xe2\x82😀\xe2\x82")
	_, r := s.tail("s?live=sse&max_bytes=4&offset=-1")
	r.expect("data", "\xe2\x82", "control", control(2, ""), "data", "😀", "control", control(6, ""), "control", control(6, upToDate))
	s.push("s", "text/plain", "😀", false)
	r.expect("data", "\xe2\x82", "control", control(8, ""), "data", "😀", "control", control(12, upToDate))
}
