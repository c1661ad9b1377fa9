package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/fair"
	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/guard"
	accesspolicy "ursula/core/httpapi/access/policy"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/writev"
)

// tenants is a server with small budgets, in virtual time. A token is the name of its subject, with
// any suffix after a dot.
type tenants struct {
	t      *testing.T
	h      *Handler
	store  *httpapitest.Store
	guard  *guard.Guard
	pipes  *sockettest.Pipes
	rules  atomic.Pointer[accesspolicy.Rules]
	public atomic.Bool // all buckets are
	loops  sync.WaitGroup

	firstAsked atomic.Pointer[string] // the token of the first question to the policy
}

// ownTrees gives each subject the streams below its name.
const ownTrees = "[[allow]]\nsubject = '*'\nmay = ['read', 'append', 'create']\nstreams = ['{subject}/**']\n"

func withTenants(t *testing.T, rules string, test func(*tenants)) {
	synctest.Test(t, func(t *testing.T) {
		s := &tenants{t: t, store: httpapitest.New(), pipes: sockettest.Listen()}
		s.parse(rules)
		s.guard = guard.New(guard.Options{
			Authenticators: []guard.Authenticator{func(token string, _ time.Time) (*accesspolicy.Principal, error) {
				subject, _, _ := strings.Cut(token, ".")
				return &accesspolicy.Principal{Kind: accesspolicy.FileToken, Subject: subject}, nil
			}},
			Rules: s.rules.Load, IsPublic: func(string) bool { return s.public.Load() }, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		})
		s.h = newHandler(s.store, func(o *Options) {
			o.Access, o.Rotate, o.Heartbeat = s, forever, forever
			o.LiveReaders, o.Followers, o.InFlight, o.Answers = 8, 8, 2<<20, 2<<20
		})
		server := &http.Server{Handler: s.h, ConnContext: writev.Context}
		go server.Serve(writev.Listener(s.pipes))
		t.Cleanup(func() { // after the clients have left
			s.loops.Wait()
			server.Close()
			s.h.DismissAll()
			time.Sleep(time.Minute)
			if s.h.reads.liveSlots.Free() != 8 || s.h.follows.slots.Free() != 8 || s.h.appends.bodies.memory.all.Free() != 2<<20 || s.h.reads.pages.responses.all.Free() != 2<<20 {
				t.Error("a budget is not released")
			}
		})
		s.want(201, "a", "PUT", "a/idle", "")
		s.want(201, "a", "PUT", "a/long", strings.Repeat("x", 1<<20))
		s.want(201, "b", "PUT", "b/idle", "")
		s.want(201, "b", "PUT", "b/long", strings.Repeat("x", 200<<10))
		test(s)
	})
}

func (s *tenants) parse(text string) {
	rules, err := accesspolicy.Parse([]byte(text))
	if err != nil {
		s.t.Fatal(err)
	}
	s.rules.Store(rules)
}

// send returns a response of which only the head was read, or nil if the connection broke.
func (s *tenants) send(token, method, target string, length int, body io.Reader) *http.Response {
	conn, err := s.pipes.Dial(s.t.Context(), "")
	if err != nil {
		return nil
	}
	go func() { <-s.t.Context().Done(); _ = conn.Close() }()
	if token != "" {
		token = "Authorization: Bearer " + token + "\r\n"
	}
	head := fmt.Sprintf("%s %s%s HTTP/1.1\r\nHost: x\r\n%sContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n", method, Root, target, token, length)
	go io.Copy(conn, io.MultiReader(strings.NewReader(head), body))
	res, _ := http.ReadResponse(bufio.NewReader(conn), nil)
	return res
}

func (s *tenants) open(token, method, target, body string) *http.Response {
	return s.send(token, method, target, len(body), strings.NewReader(body))
}

func (s *tenants) want(status int, token, method, target, body string) *http.Response {
	s.t.Helper()
	res := s.open(token, method, target, body)
	if res == nil || res.StatusCode != status {
		s.t.Fatalf("%s %s of %q: %v, want %d", method, target, token, res, status)
	}
	return res
}

// follow returns the events of a list that was admitted.
func (s *tenants) follow(token string, streams ...string) reports {
	s.t.Helper()
	res := s.want(200, token, "POST", followPath, listOf(streams...))
	return reports{newSSEReader(s.t, res.Body), res.Body.Close}
}

// create makes n streams of a tenant, and returns their names.
func (s *tenants) create(token string, n int, content string) []string {
	names := numbered(token+"/", n)
	for _, name := range names {
		s.want(201, token, "PUT", name, content)
	}
	return names
}

func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

// flood keeps 40 requests open until the test ends, and replaces those that end or are refused. It
// gives each 64 KiB of progress every 0.4 s, so none of them counts as stalled. It returns when one
// has been refused.
func (s *tenants) flood(request func() *http.Response) {
	refused := make(chan struct{})
	done := sync.OnceFunc(func() { close(refused) })
	for range 40 {
		s.loops.Go(func() {
			for s.t.Context().Err() == nil {
				if res := request(); res != nil && isTemporary(res.StatusCode) {
					done()
				} else if res != nil {
					_, _ = io.Copy(io.Discard, &paced{Reader: res.Body})
				}
				time.Sleep(time.Second)
			}
		})
	}
	<-refused
}

// paced delivers 64 KiB every 0.4 s.
type paced struct {
	io.Reader
	left int
}

func (p *paced) Read(b []byte) (int, error) {
	if p.left == 0 {
		time.Sleep(400 * time.Millisecond)
		p.left = smallBody
	}
	n, err := p.Reader.Read(b[:min(len(b), p.left)])
	p.left -= n
	return n, err
}

// The budgets of connections are tested in package ports, and those of changes and turns in package
// follow.
func TestOneClientTakesAllAndAnotherStillSucceeds(t *testing.T) {
	repeat := func(method, target, body string) func(*tenants) {
		return func(s *tenants) { s.flood(func() *http.Response { return s.open("a", method, target, body) }) }
	}
	unread := func(method, target, body string) func(*tenants) {
		return func(s *tenants) {
			for s.open("a", method, target, body).StatusCode == 200 {
			}
		}
	}
	for name, takeAll := range map[string]func(*tenants){
		"live readers, SSE":        repeat("GET", "a/idle?offset=-1&live=sse", ""),
		"live readers, long-polls": repeat("GET", "a/idle?offset=-1&live=long-poll", ""),
		"live readers, unread":     unread("GET", "a/long?offset=-1&live=sse", ""),
		"follow slots, prefixes":   repeat("GET", followPath+"&prefix=a/", ""),
		"follow slots, unread":     unread("POST", followPath, listOf("a/idle")),
		"follow slots, one list":   func(s *tenants) { repeat("POST", followPath, listOf(s.create("a", 80, "")...))(s) },
		"response memory, reads":   repeat("GET", "a/long", ""),
		"response memory, lists": func(s *tenants) {
			repeat("POST", followPath, listOf(s.create("a", 10, strings.Repeat("x", 256<<10))...))(s)
		},
		"response memory, listings": func(s *tenants) {
			s.create("a", 1000, "")
			unread("GET", followPath+"&prefix=a/", "")(s)
		},
		"response memory, refusals without a token": func(s *tenants) {
			for list := listOf(numbered(strings.Repeat("x", 900), 300)...); s.open("", "POST", followPath, list).StatusCode == 200; {
			}
		},
		"body memory": func(s *tenants) {
			s.flood(func() *http.Response {
				return s.send("a", "POST", "a/idle", 1<<20, &paced{Reader: io.LimitReader(endless{}, 1<<20)})
			})
		},
		"token cache": func(s *tenants) {
			for i := range 30_000 {
				if err := s.h.auth.allowed(newRequest("Authorization", fmt.Sprint("Bearer a.", i)), "read", "v1/a/idle"); err != nil {
					s.t.Fatal(err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTenants(t, ownTrees, func(s *tenants) {
				takeAll(s)
				if page, err := io.ReadAll(s.want(200, "b", "GET", "b/long", "").Body); len(page) != 200<<10 {
					t.Errorf("b reads %d bytes: %v", len(page), err)
				}
				s.want(204, "b", "POST", "b/long", strings.Repeat("y", 200<<10))
				s.want(200, "b", "GET", "b/long?offset=-1&live=long-poll&max_bytes=1", "")
				events := newSSEReader(t, s.want(200, "b", "GET", "b/idle?offset=-1&live=sse", "").Body)
				prefix := newSSEReader(t, s.want(200, "b", "GET", followPath+"&prefix=b/none", "").Body)
				list := s.follow("b", "b/idle")
				prefix.expect("listing", "{}", "listed", "{}")
				events.next()
				list.report()
				time.Sleep(3 * time.Second) // a's new requests do not evict these
				s.want(204, "b", "POST", "b/idle", "new")
				if events.expect("data", "new"); list.report().Text != "new" {
					t.Error("b's list lacks the append")
				}
			})
		})
	}
}

func TestLongListsTakeTurnsByClient(t *testing.T) {
	withTenants(t, ownTrees, func(s *tenants) {
		list, answered := listOf(numbered("b/", 300)...), make(chan string, 6)
		s.h.follows.listChecks = fair.New(2)
		busy, next := s.h.follows.listChecks.Claim("token a", nil), s.h.follows.listChecks.Claim("token a", nil)
		busy.TryGrow(1)
		next.TryGrow(1)
		for _, token := range []string{"a", "a", "a", "a", "a", "c"} {
			go func() { s.open(token, "POST", followPath, list); answered <- token }()
			synctest.Wait()
		}
		if s.follow("b", "b/idle").report(); len(answered) > 0 {
			t.Error("a long list did not wait for its turn")
		}
		synctest.Wait()
		s.firstAsked.Store(nil)
		next.Release()
		if synctest.Wait(); len(answered) != 6 || *s.firstAsked.Load() != "c" {
			t.Errorf("%d lists were answered, first that of %s", len(answered), *s.firstAsked.Load())
		}
	})
}

// Allow implements access.Policy.
func (s *tenants) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	s.firstAsked.CompareAndSwap(nil, new(access.Credential(r)))
	return s.guard.Allow(r, op, name)
}

func TestStreamsOutsideAListHoldNoSlots(t *testing.T) {
	withTenants(t, ownTrees, func(s *tenants) {
		anonymous := s.follow("", numbered("a/", 1000)...)
		s.follow("a", append(numbered("b/", 1000), "a/idle")...)
		if free := s.h.follows.slots.Free(); free != 7 {
			t.Errorf("%d slots are free beside one stream and 2000 refused ones", free)
		}
		if r := anonymous.byStream(1000)["a/999"]; r.Status != 401.0 {
			t.Errorf("%+v", r)
		}
		anonymous.expectEnd()
		s.follow("b", append(numbered("b/", 69), "b/idle")...).byStream(70)
		if free := s.h.follows.slots.Free(); free != 6 {
			t.Errorf("%d slots are free after 69 of 70 streams were not found", free)
		}
	})
}

func TestThePolicyLimitsFollowedStreams(t *testing.T) {
	const limits = "[[limit]]\nsubject = '*'\nconcurrent = 4\nrequests-per-second = 1\nburst = 30\n[[limit]]\nsubject = 'a'\nfollowed-streams = 5\n"
	withTenants(t, ownTrees+limits, func(s *tenants) {
		names := s.create("a", 6, "")
		if text, _ := io.ReadAll(s.want(429, "a", "POST", followPath, listOf(names...)).Body); !strings.Contains(string(text), "followed-streams allows 5") {
			t.Errorf("%s", text)
		}
		list := s.follow("a", append(numbered("b/", 50), names[:4]...)...)
		list.byStream(54)
		s.want(200, "a", "GET", followPath+"&prefix=a/", "")
		s.want(429, "a", "POST", followPath, listOf(names[5]))
		s.want(200, "a", "GET", "a/idle?offset=-1&live=sse", "")
		push(t, s.store, names[0], "", "", true)
		list.report()
		s.follow("a", names[5])

		// Without the key, a list is one request however long it is.
		s.follow("b", numbered("b/", 40)...).byStream(40)
		s.want(200, "b", "HEAD", "b/idle", "")
	})
}

func TestIdleFollowersLoseAccess(t *testing.T) {
	const guest = "[[allow]]\nsubject = 'a'\nmay = ['read']\nstreams = ['b/**']\n"
	const documented = 10 * time.Second
	for _, public := range []bool{false, true} {
		withTenants(t, ownTrees+map[bool]string{false: guest}[public], func(s *tenants) {
			s.public.Store(public)
			list := s.follow("a", "a/idle", "b/idle")
			list.byStream(2)
			s.follow("a", "b/long") // and does not read
			var prefix *sseReader
			if !public {
				prefix = newSSEReader(t, s.want(200, "a", "GET", followPath+"&prefix=b/none", "").Body)
				prefix.expect("listing", "{}", "listed", "{}")
			}
			time.Sleep(time.Second)
			began := time.Now()
			if s.public.Store(false); !public {
				s.parse(ownTrees)
				s.guard.Reset()
				prefix.expectEnd()
			}
			if r := list.report(); r.event != "error" || r.Stream != "b/idle" || r.Status != 404.0 || time.Since(began) > documented {
				t.Errorf("after %v: %+v", time.Since(began), r)
			}
			if time.Sleep(time.Until(began.Add(documented))); s.h.LiveReaders() != 1 {
				t.Errorf("%d requests are open, want only the list that may still read a stream", s.h.LiveReaders())
			}
			s.want(204, "a", "POST", "a/idle", "x")
			if r := list.report(); r.Text != "x" {
				t.Errorf("the other stream: %+v", r)
			}
		})
	}
}
