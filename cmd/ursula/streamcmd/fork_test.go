package streamcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

func (s *trimming) print(args ...string) string {
	s.t.Helper()
	return do(s.t, "", append(args, "--server", s.url)...)
}

// refuses checks that a command fails with a text in its error.
func (s *trimming) refuses(args, want string) {
	s.t.Helper()
	_, err := runCommand(s.t.Context(), nil, io.Discard, append(strings.Fields(args), "--server", s.url)...)
	if err == nil || !strings.Contains(err.Error(), want) {
		s.t.Errorf("%s: %v, want %q", args, err, want)
	}
}

// before returns the URL of a proxy that calls do before it passes on the first PUT.
func (s *trimming) before(do func()) string {
	to, _ := url.Parse(s.url)
	var done atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && !done.Swap(true) {
			do()
		}
		httputil.NewSingleHostReverseProxy(to).ServeHTTP(w, r)
	}))
	s.t.Cleanup(proxy.Close)
	return proxy.URL
}

func newChat(t *testing.T) *trimming {
	s := newTrimming(t)
	s.do("[0,1,2]", "create", "chat", "--content-type", "application/json")
	return s
}

func TestAForkAtARecordInheritsTheMessagesBeforeIt(t *testing.T) {
	s := newChat(t)
	for n, want := range []string{"", "0\n", "0\n1\n", "0\n1\n2\n"} {
		name := "at" + strconv.Itoa(n)
		s.do("", "fork", "chat", name, "--at-record", strconv.Itoa(n))
		s.do("9", "append", name)
		s.do("", "fork", "chat", name, "--at-record", strconv.Itoa(n))
		if got := s.print("read", name); got != want+"9\n" {
			t.Errorf("%s has %q", name, got)
		}
	}
	for n, want := range map[string]string{"1": "0\n", "2": "0\n1\n", "3": "0\n1\n9\n"} {
		s.do("", "fork", "at2", "again"+n, "--at-record", n)
		if got := s.print("read", "again"+n); got != want {
			t.Errorf("the fork of a fork at %s has %q", n, got)
		}
	}
	s.refuses("fork chat at1 --at-record 2", "409")
	s.do("", "delete", "chat")
	s.refuses("fork chat new --at-record 1", "410")
}

func TestAForkAtARecordIsRefused(t *testing.T) {
	s := newChat(t)
	s.do("a\n", "create", "text", "--content-type", "text/plain")
	s.do("[0,1,2]", "create", "cut", "--content-type", "application/json")
	s.trim("cut", 6)
	for args, want := range map[string]string{
		"chat new --at-record 4": "has only 3 messages", "chat new --at-record 5": "does not have so many",
		"text new --at-record 0": "have no numbers", "none new --at-record 0": "404",
		"cut new --at-record 0": "not kept", "cut new --at-record 1": "not kept",
		"chat new --at-record -1": "number of a message", "chat new --at-record=": "number of a message",
		"chat new --at-record 1 --at x": "exclude each other",
	} {
		s.refuses("fork "+args, want)
	}
	s.refuses("head new", "404")
	s.do("", "fork", "cut", "new", "--at-record", "2")
	if head := s.print("head", "new"); !strings.Contains(head, "Stream-Record-Next: 2\n") {
		t.Errorf("the fork at the first retained message:\n%s", head)
	}
}

func TestAForkAtARecordRefusesAReplacedSource(t *testing.T) {
	for record, contentType := range map[string]string{"2": "application/json", "0": "text/plain"} {
		s := newChat(t)
		proxy := s.before(func() {
			for _, args := range [][]string{{"delete", "chat"}, {"create", "chat", "--content-type", contentType, "--data", "[7,8,9]"}} {
				if _, err := runCommand(t.Context(), nil, io.Discard, append(args, "--server", s.url)...); err != nil {
					t.Error(err)
				}
			}
		})
		if _, err := runCommand(t.Context(), nil, io.Discard, "fork", "chat", "new", "--at-record", record, "--server", proxy); err == nil {
			t.Errorf("forked another stream at %s", record)
		}
		s.refuses("head new", "404")
	}
}

func TestADeletedSourceIsListedWithItsForks(t *testing.T) {
	s := newChat(t)
	at := strings.TrimSpace(s.print("fork", "chat", "a b", "--at-record", "1"))
	s.do("", "fork", "chat", "c")
	if got := s.print("ls", "--deleted"); got != "" {
		t.Errorf("nothing is deleted: %q", got)
	}
	s.do("", "delete", "chat")
	for _, c := range []struct{ got, want string }{
		{s.print("head", "a b"), "Stream-Fork-Point: " + at + "\nStream-Fork-Source: /v1/stream/chat\n"},
		{s.print("head", "a b", "--json"), `"/v1/stream/chat"`},
		{s.print("ls", "--deleted"), "NAME  TYPE              BYTES  FORKS\nchat  application/json  9      a b, c\n"},
		{s.print("ls", "--deleted", "--json", "ch"), `"fork_count":2,"forks":["a b","c"]}`},
	} {
		if !strings.Contains(c.got, c.want) {
			t.Errorf("%q lacks %q", c.got, c.want)
		}
	}
	if got := s.print("ls") + s.print("ls", "--deleted", "a"); strings.Contains(got, "chat") {
		t.Errorf("other listings: %s", got)
	}
	s.refuses("ls --deleted --json --attrs", "exclude each other")
}
