package conns_test

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"ursula/core/httpapi/conns"
)

// trackedServer serves a handler as the port for clients does. The channel receives a value when
// net/http has closed a connection.
func trackedServer(t *testing.T, handler http.HandlerFunc) (*http.Server, net.Listener, <-chan struct{}) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan struct{}, 1)
	s := &http.Server{ConnContext: conns.Context, Handler: conns.TrackRequests(handler), ConnState: func(c net.Conn, state http.ConnState) {
		conns.TrackState(c, state)
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}}
	go s.Serve(conns.New(l, conns.Options{}))
	t.Cleanup(func() { s.Close() })
	return s, l, closed
}

// The socket is empty when the server closes it, as it is whenever a network is slower than the
// server.
func TestARefusalArrivesAlthoughTheBodyIsSentLater(t *testing.T) {
	const length = "Content-Length: 16777216\r\n\r\n"
	for head, want := range map[string]int{
		"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: x\r\n\r\n":   http.StatusNotImplemented,
		"POST / HTTP/1.1\r\nHost: x\r\n: \r\n\r\n":                     http.StatusBadRequest,
		"POST / HTTP/1.0\r\n" + length:                                 http.StatusNotFound,
		"POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n" + length: http.StatusNotFound,
	} {
		_, l, closed := trackedServer(t, http.NotFound)
		conn := dial(t, l)
		_, _ = io.WriteString(conn, head)
		<-closed
		if _, err := io.WriteString(conn, strings.Repeat("x", 16<<20)); err != nil {
			t.Errorf("%q: sending the body: %v", head, err)
		} else if r, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || r.StatusCode != want {
			t.Errorf("%q: response %v, error %v, want status %d", head, r, err, want)
		}
	}
}

func TestClosingTheServerAbortsARunningHandler(t *testing.T) {
	entered, result := make(chan struct{}), make(chan error)
	s, l, _ := trackedServer(t, func(_ http.ResponseWriter, r *http.Request) {
		close(entered)
		_, err := io.ReadAll(r.Body)
		result <- err
	})
	_, _ = io.WriteString(dial(t, l), "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n")
	<-entered
	s.Close()
	if err := <-result; !errors.Is(err, net.ErrClosed) {
		t.Errorf("reading the body: %v, want %v", err, net.ErrClosed)
	}
}
