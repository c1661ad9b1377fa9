package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener for a synctest bubble.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, open := <-p; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }

func (pipes) Addr() net.Addr { return &net.UnixAddr{} }

// lossy is a connection that discards what it is given once it is dead.
type lossy struct {
	net.Conn
	dead *atomic.Bool
}

func (c lossy) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestRetriesLeaveADeadHTTP2Connection(t *testing.T) {
	// A long-poll keeps the connection from being idle, which costs one more attempt.
	for polling, attempts := range map[bool]int{false: 2, true: 3} {
		synctest.Test(t, func(t *testing.T) {
			var protocols http.Protocols
			protocols.SetUnencryptedHTTP2(true)
			f, listener := &fake{mediaType: "text/plain"}, make(pipes)
			server := &http.Server{Protocols: &protocols, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("live") {
					<-r.Context().Done()
					return
				}
				f.ServeHTTP(w, r)
			})}
			go func() { _ = server.Serve(listener) }()
			defer server.Close()
			var latest atomic.Pointer[atomic.Bool]
			transport := &http.Transport{Protocols: &protocols, DialContext: func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				listener <- far
				latest.Store(new(atomic.Bool))
				return lossy{near, latest.Load()}, nil
			}}
			s, _ := Open("http://127.0.0.1/s", Options{HTTP: &http.Client{Transport: transport}, Retry: Retry{Attempts: attempts, OnFailure: func(error) {}}})
			if _, err := s.Head(t.Context()); err != nil {
				t.Fatal(err)
			}
			if polling {
				go func() {
					for range s.Tail(t.Context(), Start, LongPoll) {
					}
				}()
			}
			time.Sleep(time.Second)
			latest.Load().Store(true)
			if _, err := s.Producer("p", 0, "text/plain").Append(t.Context(), []byte("a")); err != nil || f.stored() != "a" {
				t.Errorf("polling %t: %v, stored %q", polling, err, f.stored())
			}
		})
	}
}

func TestOnFailureCannotBlockItsProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := unavailable(1)
		var p *Producer
		var nested error
		other := make(chan error)
		o := over(f)
		o.Retry.OnFailure = func(error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			_, nested = p.Append(ctx, []byte("warning"))
			go func() {
				_, err := p.Append(t.Context(), []byte("b"))
				other <- err
			}()
			synctest.Wait()
		}
		s, _ := Open("http://127.0.0.1/log", o)
		p = s.Producer("p", 0, "text/plain")
		_, err := p.Append(t.Context(), []byte("a"))
		if err = errors.Join(err, <-other); err != nil || f.stored() != "ab" {
			t.Errorf("%v, stored %q", err, f.stored())
		}
		if nested == nil || errors.Is(nested, context.DeadlineExceeded) {
			t.Errorf("the append in OnFailure: %v", nested)
		}
	})
}
