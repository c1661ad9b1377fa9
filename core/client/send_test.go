package client

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnInvalidHeaderIsNotRetried(t *testing.T) {
	for _, c := range []struct{ token, producer string }{{"SECRET\n", "p"}, {"SECRET", "p\x00"}} {
		f := &fake{mediaType: "text/plain"}
		s := serve(t, f)
		s.token.token, s.retry.OnFailure = c.token, func(err error) { t.Errorf("retried after %v", err) }
		_, err := s.Producer(c.producer, 0, "text/plain").Append(t.Context(), []byte("a"))
		if err == nil || strings.Contains(err.Error(), "SECRET") || f.sent() > 0 {
			t.Errorf("%q: %v after %d requests", c, err, f.sent())
		}
	}
}

// slowSource is a reader that takes an hour for each read.
type slowSource struct{ io.Reader }

func (s slowSource) Read(p []byte) (int, error) {
	time.Sleep(time.Hour)
	return s.Reader.Read(p)
}

func TestAWriteTimesOutOnlyInSilence(t *testing.T) {
	const size, step = 1 << 20, 32 << 10
	large := strings.Repeat("x", size)
	for name, c := range map[string]struct {
		body    io.Reader
		reads   int // steps that the server reads, one a minute
		answers bool
	}{
		"no answer":      {strings.NewReader("a"), 1, false},
		"stalled upload": {strings.NewReader(large), 3, false},
		"slow upload":    {strings.NewReader(large), size, true},
		"slow source":    {slowSource{strings.NewReader("a")}, size, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				go func() {
					var got []byte
					for range c.reads {
						piece := make([]byte, step)
						n, err := far.Read(piece)
						if got = append(got, piece[:n]...); err != nil || len(got) > size || strings.HasSuffix(string(got), "\r\n0\r\n\r\n") {
							break
						}
						time.Sleep(time.Minute)
					}
					if c.answers {
						_, _ = io.WriteString(far, "HTTP/1.1 204 No Content\r\nStream-Next-Offset: 1\r\n\r\n")
					}
				}()
				return near, nil
			}
			s, _ := Open("http://127.0.0.1/s", Options{HTTP: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}})
			if _, err := s.Append(t.Context(), c.body, AppendOptions{}); c.answers && err != nil || !c.answers && !errors.Is(err, errStalled) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// Each round ends all long-polls at once, and they are idle together until the next.
func TestLongPollsKeepTheirConnections(t *testing.T) {
	const readers, rounds = 8, 6
	var arrived, delivered [rounds]sync.WaitGroup
	for i := range rounds {
		arrived[i].Add(readers)
		delivered[i].Add(readers)
	}
	f := &fake{mediaType: "text/plain", data: make([]byte, rounds), pageSize: 1, closed: true}
	var late atomic.Int32 // connections after the second round
	var settled atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			round := f.position(r.URL.Query().Get("offset"))
			arrived[round].Done()
			arrived[round].Wait()
			settled.Store(round >= 1)
		}
		f.ServeHTTP(w, r)
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew && settled.Load() {
			late.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	s, _ := Open(server.URL, Options{})
	var all sync.WaitGroup
	for range readers {
		all.Go(func() {
			for b, err := range s.Tail(t.Context(), Start, LongPoll) {
				if err != nil {
					t.Error(err)
					return
				}
				round := f.position(string(b.Next)) - 1
				delivered[round].Done()
				delivered[round].Wait()
			}
		})
	}
	all.Wait()
	// A dial of the first round may arrive late. The shared pool would dial six times in each
	// round.
	if late.Load() > 2*readers {
		t.Errorf("%d more connections", late.Load())
	}
}

func TestALiveReadWarnsOfALimitedPool(t *testing.T) {
	for limit, want := range []int{0, 1} {
		s, warnings := serve(t, &fake{mediaType: "text/plain", data: []byte("a"), pageSize: 1, closed: true}), 0
		s.http.Transport.(*http.Transport).MaxConnsPerHost, s.warner.hook = limit, func(string) { warnings++ }
		for range 2 {
			for _, err := range s.Tail(t.Context(), Start, Auto) {
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		if warnings != want {
			t.Errorf("MaxConnsPerHost %d: %d warnings", limit, warnings)
		}
	}
}
