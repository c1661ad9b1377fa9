package pace_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/pace"
)

// received is what became of a body.
type received struct {
	bytes int64
	err   error
	took  time.Duration
}

// receive serves one request, whose body is what send writes.
func receive(t *testing.T, head string, send func(io.Writer)) received {
	var got received
	l := sockettest.Listen()
	s := &http.Server{Handler: pace.New(pace.Default(), 0).Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		began := time.Now()
		got.bytes, got.err = io.Copy(io.Discard, r.Body)
		got.took = time.Since(began)
	}))}
	go s.Serve(l)
	defer time.Sleep(time.Second) // net/http lingers before it closes
	defer s.Close()
	here, err := l.Dial(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	var sender sync.WaitGroup
	sender.Go(func() {
		_, _ = io.WriteString(here, head)
		send(here)
	})
	defer sender.Wait()
	defer here.Close()
	if _, err := http.ReadResponse(bufio.NewReader(here), nil); err != nil {
		t.Error(err)
	}
	return got
}

const (
	known   = "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 20000\r\n\r\n"
	chunked = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
)

// drip writes a piece again and again, with a pause after each.
func drip(piece string, pause time.Duration, times int) func(io.Writer) {
	return func(w io.Writer) {
		for range times {
			if _, err := io.WriteString(w, piece); err != nil {
				return
			}
			time.Sleep(pause)
		}
	}
}

func TestSlowBodiesEnd(t *testing.T) {
	limits := pace.Default()
	for name, row := range map[string]struct {
		head string
		send func(io.Writer)
		most time.Duration
	}{
		"silent":            {known, func(io.Writer) {}, limits.Wait},
		"silent, chunked":   {chunked, func(io.Writer) {}, limits.Wait},
		"stops half way":    {known, func(w io.Writer) { _, _ = io.WriteString(w, strings.Repeat("x", 10_000)) }, limits.Wait},
		"a byte a second":   {known, drip("x", time.Second, 20_000), limits.Wait},
		"chunks of a byte":  {chunked, drip("1\r\nx\r\n", time.Second, 20_000), limits.Wait},
		"never ends":        {chunked, drip("400\r\n"+strings.Repeat("x", 1024)+"\r\n", 10*time.Second, 1e6), limits.Total},
		"a byte after long": {known, drip("x", limits.Wait-time.Second, 20_000), limits.Wait},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := receive(t, row.head, row.send)
				if !errors.Is(got.err, os.ErrDeadlineExceeded) || got.took > row.most {
					t.Errorf("%d bytes, %v after %v, want a timeout within %v", got.bytes, got.err, got.took, row.most)
				}
			})
		})
	}
}

// A bad line carries a small body, and a program may write one as it thinks.
func TestBodiesThatMayBeSlow(t *testing.T) {
	for name, row := range map[string]struct {
		head string
		send func(io.Writer)
	}{
		"a bad line":       {known, drip(strings.Repeat("x", 100), time.Second, 200)},
		"a thinking model": {chunked, func(w io.Writer) { drip("4\r\nword\r\n", 80*time.Millisecond, 5000)(w); drip("0\r\n\r\n", 0, 1)(w) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := receive(t, row.head, row.send); got.err != nil || got.bytes != 20_000 {
					t.Errorf("%d bytes, %v after %v", got.bytes, got.err, got.took)
				}
			})
		})
	}
}

// refuse answers without a look at the body.
func refuse(t *testing.T) net.Addr {
	s := httptest.NewServer(pace.New(pace.Default(), 0).Handler(http.NotFoundHandler()))
	t.Cleanup(s.Close)
	return s.Listener.Addr()
}

// The response does not wait for a body that nobody wants.
func TestResponseBeforeTheBody(t *testing.T) {
	for _, length := range []string{"70000", "7000000"} {
		conn, err := net.Dial("tcp", refuse(t).String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: "+length+"\r\n\r\n")
		r, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || r.StatusCode != http.StatusNotFound || !r.Close {
			t.Errorf("%v, %v", r, err)
		}
	}
}

// A client that sends everything before it reads gets the response, too, as proxies
// are that speak HTTP/1.0.
func TestResponseAfterTheBody(t *testing.T) {
	const size = 8 << 20
	for _, first := range []string{"POST / HTTP/1.0\r\n", "POST / HTTP/1.1\r\nConnection: close\r\n", "POST / HTTP/1.1\r\n"} {
		conn, err := net.Dial("tcp", refuse(t).String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, text := range []string{first + "Host: x\r\nContent-Length: 8388608\r\n\r\n", strings.Repeat("x", size)} {
			if _, err := io.WriteString(conn, text); err != nil {
				t.Errorf("%q: send: %v", first, err)
			}
		}
		if r, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || r.StatusCode != http.StatusNotFound {
			t.Errorf("%q: %v, %v", first, r, err)
		}
	}
}

// A body is never taken for a request. The connection goes on after it, unless it is unread and may
// be large.
func TestConnectionsAfterABody(t *testing.T) {
	const hidden, next = "GET /hidden HTTP/1.1\r\nHost: x\r\n\r\n", "GET /next HTTP/1.1\r\nHost: x\r\n\r\n"
	post := func(path string, length int) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", path, length)
	}
	padded := func(length int) string { return hidden + strings.Repeat("x", length-len(hidden)) }
	for name, row := range map[string]struct {
		first string
		pause time.Duration
		rest  string
		want  string
	}{
		"read":             {post("/read", 1<<17), 0, padded(1 << 17), "/read /next"},
		"unread":           {post("/unread", 1<<16), 0, padded(1 << 16), "/unread /next"},
		"unread and late":  {post("/unread", len(hidden)), pace.Dropped().Wait / 2, hidden, "/unread /next"},
		"unread, large":    {post("/unread", 1<<16+1), 0, padded(1<<16 + 1), "/unread close"},
		"unread, chunked":  {strings.Replace(chunked, "/", "/unread", 1), 0, "0\r\n\r\n", "/unread close"},
		"unread, too late": {post("/unread", len(hidden)), pace.Dropped().Wait + time.Millisecond, hidden, "/unread"},
		"read, too late":   {post("/read", len(hidden)), pace.Default().Wait + time.Millisecond, hidden, "/read close"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := sockettest.Listen()
				s := &http.Server{Handler: pace.New(pace.Default(), 0).Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/read" {
						_, _ = io.Copy(io.Discard, r.Body)
					}
					w.Header().Set("Path", r.URL.Path)
				}))}
				go s.Serve(l)
				defer s.Close()
				conn, err := l.Dial(t.Context(), "")
				if err != nil {
					t.Fatal(err)
				}
				defer time.Sleep(time.Minute) // lets both sides finish
				defer conn.Close()
				go func() {
					_, _ = io.WriteString(conn, row.first)
					time.Sleep(row.pause)
					_, _ = io.WriteString(conn, row.rest+next)
				}()
				var got []string
				for in := bufio.NewReader(conn); !slices.Contains(got, "/next"); {
					r, err := http.ReadResponse(in, nil)
					if err != nil {
						break
					}
					_, _ = io.Copy(io.Discard, r.Body)
					if got = append(got, r.Header.Get("Path")); r.Close {
						got = append(got, "close")
					}
				}
				if strings.Join(got, " ") != row.want {
					t.Errorf("got %q, want %q", got, row.want)
				}
			})
		})
	}
}

// Above the limit the body that is awaited for longest makes room for the next.
func TestBodiesAwaited(t *testing.T) {
	entered := make(chan bool)
	s := httptest.NewServer(pace.New(pace.Default(), 2).Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadFull(r.Body, make([]byte, 1)); err != nil {
			t.Error(err)
		}
		entered <- true
		if _, err := io.ReadAll(r.Body); err != nil {
			w.WriteHeader(http.StatusRequestTimeout)
		}
	})))
	defer s.Close()
	statuses := make(chan int, 3)
	var conns []net.Conn
	for range cap(statuses) {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
		_, _ = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nx")
		<-entered
		go func() {
			r, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Error(err)
				return
			}
			statuses <- r.StatusCode
		}()
	}
	if got := <-statuses; got != http.StatusRequestTimeout {
		t.Errorf("one of three is answered %d", got)
	}
	for _, conn := range conns {
		_, _ = io.WriteString(conn, "x") // the one that was given up does not mind
	}
	for range 2 {
		if got := <-statuses; got != http.StatusOK {
			t.Errorf("one of the two others is answered %d", got)
		}
	}
}
