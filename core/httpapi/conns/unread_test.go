package conns

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	testWindow = 256 << 10
	testFrame  = 16 << 10
)

// countingListener counts the bytes that a server reads from its connections.
type countingListener struct {
	*Listener
	read atomic.Int64
}

type countingConn struct {
	net.Conn
	read *atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return countingConn{c, &l.read}, err
}

func (c countingConn) NetConn() net.Conn { return c.Conn }

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

func unencryptedHTTP2() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}

func serveHTTP2(t *testing.T, budget int64, handler http.HandlerFunc) *countingListener {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &countingListener{Listener: New(raw, Options{UnreadBytes: budget, Window: testWindow})}
	s := &http.Server{
		Handler: TrackRequests(handler), ConnContext: Context, ConnState: TrackState, Protocols: unencryptedHTTP2(),
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerConnection: testWindow, MaxReceiveBufferPerStream: testWindow, MaxReadFrameSize: testFrame},
	}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return l
}

// upload sends four windows on a new connection.
func upload(ctx context.Context, l net.Listener, path string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	transport := &http.Transport{Protocols: unencryptedHTTP2()}
	defer transport.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, "POST", "http://"+l.Addr().String()+path, bytes.NewReader(make([]byte, 4*testWindow)))
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

func awaitUnread(t *testing.T, l *countingListener, reached func(int64) bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !reached(l.unread.Load()); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d bytes count as unread", l.unread.Load())
		}
	}
}

func TestUnreadBodiesOfHTTP2ShareABudget(t *testing.T) {
	const clients, budget = 20, 2 * testWindow
	var started, uploads sync.WaitGroup
	started.Add(clients)
	resume := make(chan struct{})
	l := serveHTTP2(t, budget, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/prompt" {
			started.Done()
			<-resume
		}
		if r.URL.Path == "/refused" {
			return
		}
		if n, err := io.Copy(io.Discard, r.Body); n != 4*testWindow || err != nil {
			t.Errorf("read %d bytes: %v", n, err)
		}
	})
	for i := range clients {
		uploads.Go(func() {
			if err := upload(t.Context(), l, []string{"/late", "/refused"}[i%2]); err != nil {
				t.Error(err)
			}
		})
	}
	started.Wait()
	awaitUnread(t, l, func(n int64) bool { return n >= budget })

	if err := upload(t.Context(), l, "/prompt"); err != nil {
		t.Errorf("while the budget is exhausted, a handler that reads its body: %v", err)
	}
	const prompt = 4*testWindow + testFrame
	if held, most := l.read.Load()-prompt, int64(budget+clients*(2*freeUnread+testFrame)); held > most {
		t.Errorf("net/http holds %d bytes, want at most %d", held, most)
	}
	close(resume)
	uploads.Wait()
	awaitUnread(t, l, func(n int64) bool { return n == 0 })
}

// The connection of a live read is never idle, and no handler takes its other frames off the
// estimate.
func TestBytesWithoutAHandlerStopCounting(t *testing.T) {
	l := serveHTTP2(t, testWindow, nil)
	c := &Conn{listener: l.Listener}
	c.addUnread(2 * testWindow)
	if got := l.unread.Load(); got != testWindow-freeUnread {
		t.Errorf("%d bytes count, want a window less the free bytes", got)
	}
	c.readAhead(1)
	awaitUnread(t, l, func(n int64) bool { return n == 0 })
}
