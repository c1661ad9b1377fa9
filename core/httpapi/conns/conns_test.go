package conns_test

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ursula/core/httpapi/conns"
)

const refusal = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 4\r\nRetry-After: 1\r\nConnection: close\r\n\r\nfull"

// serve returns a listener with a limit, and what its Accept returns.
func serve(t *testing.T, limit int) (*conns.Listener, <-chan *conns.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return accept(t, conns.New(l, conns.Options{Max: always(limit), Refusal: []byte(refusal)}))
}

func always(limit int) func() int { return func() int { return limit } }

func accept(t *testing.T, l *conns.Listener) (*conns.Listener, <-chan *conns.Conn) {
	accepted := make(chan *conns.Conn, 16)
	ended := make(chan error, 1)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				ended <- err
				return
			}
			accepted <- c.(*conns.Conn)
		}
	}()
	t.Cleanup(func() {
		l.Close()
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept: %v", err)
		}
	})
	return l, accepted
}

func dial(t *testing.T, l net.Listener) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

// The connection that is idle for longest gives way, and an active one never.
func TestIdleConnectionsGiveWay(t *testing.T) {
	l, accepted := serve(t, 3)
	working, first, second := dial(t, l), dial(t, l), dial(t, l)
	here := <-accepted
	if !here.MarkActive() {
		t.Fatal("closed without a reason")
	}
	(<-accepted).MarkIdle(time.Now())
	<-accepted
	dial(t, l)
	if _, err := io.ReadAll(first); err != nil {
		t.Errorf("the idle connection ends with %v", err)
	}
	dial(t, l)
	if _, err := io.ReadAll(second); err != nil {
		t.Errorf("the next idle connection ends with %v", err)
	}
	_, _ = <-accepted, <-accepted
	if _, err := here.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if n, err := working.Read(make([]byte, 1)); n != 1 || err != nil {
		t.Errorf("the active connection: %d, %v", n, err)
	}
	if s := l.Stats(); s != (conns.Stats{Open: 3, Evicted: 2}) {
		t.Errorf("%+v", s)
	}
}

func TestIdleConnectionsGiveWayToALowerLimit(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var limit atomic.Int64
	limit.Store(4)
	l, accepted := accept(t, conns.New(tcp, conns.Options{Max: func() int { return int(limit.Load()) }, Refusal: []byte(refusal)}))
	for range 4 {
		dial(t, l)
		<-accepted
	}
	limit.Store(2)
	dial(t, l)
	<-accepted
	if s := l.Stats(); s != (conns.Stats{Open: 2, Evicted: 3}) {
		t.Errorf("%+v", s)
	}
}

func TestTheFirstRefusalLogsTheLimit(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	logged, log := io.Pipe()
	l, accepted := accept(t, conns.New(tcp, conns.Options{Max: always(1), Log: slog.New(slog.NewTextHandler(log, nil))}))
	dial(t, l)
	(<-accepted).MarkActive()
	dial(t, l)
	if line, err := bufio.NewReader(logged).ReadString('\n'); !strings.HasSuffix(line, " max=1\n") {
		t.Errorf("%q, %v", line, err)
	}
}

// A connection that was closed for another cannot become active any more.
func TestEvictedConnectionsStayClosed(t *testing.T) {
	l, accepted := serve(t, 1)
	dial(t, l)
	evicted := <-accepted
	dial(t, l)
	<-accepted
	if evicted.MarkActive() || evicted.CloseIdle() {
		t.Error("a closed connection is taken for an open one")
	}
	if err := evicted.Close(); err != nil {
		t.Error(err)
	}
	if s := l.Stats(); s.Open != 1 {
		t.Errorf("%+v", s)
	}
}

// Above the limit each client gets a complete response, also one that sends
// before it reads, and one that says nothing.
func TestRefusal(t *testing.T) {
	l, accepted := serve(t, 1)
	dial(t, l)
	(<-accepted).MarkActive()
	for name, request := range map[string]string{
		"request":     "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"large":       "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 8000000\r\n\r\n" + strings.Repeat("x", 8_000_000),
		"no request":  "",
		"half a line": "GE",
	} {
		c := dial(t, l)
		if _, err := io.WriteString(c, request); err != nil {
			t.Errorf("%s: send: %v", name, err)
		}
		if got, err := io.ReadAll(c); err != nil || string(got) != refusal {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if s := l.Stats(); s != (conns.Stats{Open: 1, Refused: 4}) {
		t.Errorf("%+v", s)
	}
}

// Silent clients above the limit do not keep the others from their answer.
func TestSilentClientsAreRefusedFirst(t *testing.T) {
	l, accepted := serve(t, 1)
	dial(t, l)
	(<-accepted).MarkActive()
	for range 3 * conns.MaxRefused {
		dial(t, l)
	}
	c := dial(t, l)
	_, _ = io.WriteString(c, "GET / HTTP/1.1\r\n\r\n")
	if got, err := io.ReadAll(c); err != nil || string(got) != refusal {
		t.Errorf("%q, %v", got, err)
	}
}

// A client that is still sending gets the response, too.
func TestCloseWaitsForTheClient(t *testing.T) {
	l, accepted := serve(t, 1)
	c := dial(t, l)
	here := <-accepted
	here.MarkActive()
	_, _ = io.WriteString(c, "the beginning")
	if _, err := io.ReadFull(here, make([]byte, 3)); err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(here, "answer")
	if err := here.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, strings.Repeat("more", 2<<20)); err != nil {
		t.Errorf("send on: %v", err)
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != "answer" {
		t.Errorf("%q, %v", got, err)
	}
	dial(t, l) // takes its place
	<-accepted
	if s := l.Stats(); s.Open != 1 || s.Refused != 0 {
		t.Errorf("%+v", s)
	}
}

// starved is a listener that lacks something first.
type starved struct {
	net.Listener
	errs []error
}

func (l *starved) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, &net.OpError{Op: "accept", Err: err}
}

func TestShortagesEndNoListener(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	short := []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EPERM}
	served, accepted := accept(t, conns.New(&starved{l, short}, conns.Options{}))
	dial(t, served)
	<-accepted
}

// An http.Server tells what its connections do, over HTTP/1.1 and HTTP/2.
func TestTrackState(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limited := conns.New(l, conns.Options{Max: always(1), Refusal: []byte(refusal)})
	entered, leave := make(chan bool), make(chan bool)
	both := new(http.Protocols)
	both.SetHTTP1(true)
	both.SetUnencryptedHTTP2(true)
	idle := make(chan bool, 8)
	track := func(c net.Conn, state http.ConnState) {
		conns.TrackState(c, state)
		if state == http.StateIdle {
			idle <- true
		}
	}
	s := &http.Server{ConnState: track, Protocols: both,
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { entered <- true; <-leave })}
	go s.Serve(limited)
	defer s.Close()
	for _, protocol := range []func(*http.Protocols){
		func(p *http.Protocols) { p.SetHTTP1(true) }, func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) },
	} {
		one := new(http.Protocols)
		protocol(one)
		client := &http.Client{Transport: &http.Transport{Protocols: one}}
		answered := make(chan error)
		go func() {
			r, err := client.Get("http://" + l.Addr().String())
			if err == nil {
				err = r.Body.Close()
			}
			answered <- err
		}()
		<-entered
		c := dial(t, l)
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || r.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("beside an active connection: %v, %v", r, err)
		}
		leave <- true
		if err := <-answered; err != nil {
			t.Error(err)
		}
		<-idle // the connection becomes idle a moment after the response
	}
	if s := limited.Stats(); s.Open != 1 || s.Evicted != 1 || s.Refused != 2 {
		t.Errorf("%+v", s)
	}
}
