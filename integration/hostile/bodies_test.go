package hostile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

const mib = 1 << 20

// posting is the head of an append that announces a body.
func posting(stream string, length int) string {
	return fmt.Sprintf("POST /v1/stream/%s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n",
		stream, length)
}

// TestStalledBodiesLeaveRoom stops many appends half way. Those of others, small and
// large, go on as if nothing was.
func TestStalledBodiesLeaveRoom(t *testing.T) {
	harness.ParallelBusy(t)
	half := strings.Repeat("x", 16*mib)
	for name, stall := range map[string]func(*testing.T, *harness.Server){
		"eight of 32 MiB": func(t *testing.T, s *harness.Server) {
			for range 8 {
				say(t, s, posting("beside", 32*mib)+half)
			}
		},
		"eight of 32 MiB without a stream": func(t *testing.T, s *harness.Server) {
			for range 8 {
				conn := say(t, s, posting("missing", 32*mib))
				go io.WriteString(conn, half) // fails: the answer is there before
			}
		},
		"eight of unknown length": func(t *testing.T, s *harness.Server) {
			for range 8 {
				say(t, s, "POST /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n"+
					"Transfer-Encoding: chunked\r\n\r\n1000000\r\n"+half)
			}
		},
		"4200 of 64 KiB that send nothing": func(t *testing.T, s *harness.Server) {
			for range 4200 {
				say(t, s, posting("beside", 64<<10))
			}
		},
		"4200 of 64 KiB that keep the last byte": func(t *testing.T, s *harness.Server) {
			for range 4200 {
				say(t, s, posting("beside", 64<<10)+half[:64<<10-1])
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			server := harness.Start(t, harness.Config{})
			client := wire.New(server.URL())
			create(ctx, t, client, "beside")
			stall(t, server)
			appends(ctx, t, client, "beside", 20, 200)
			appends(ctx, t, client, "beside", 20, 60<<10)
			appends(ctx, t, client, "beside", 10, 4*mib)
		})
	}
}

// TestStalledBodiesOverHTTP2 is the same on streams of one connection.
func TestStalledBodiesOverHTTP2(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	create(ctx, t, client, "beside")
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	stalled := make(chan struct{})
	defer close(stalled)
	for range 100 {
		body := &stalling{left: 4 * mib, reached: make(chan struct{}), until: stalled}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, server.URL()+"/v1/stream/beside", body)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", wire.ContentType)
		request.ContentLength = 8 * mib
		go transport.RoundTrip(request)
	}
	appends(ctx, t, client, "beside", 20, 60<<10)
	appends(ctx, t, client, "beside", 10, 4*mib)
}

// stalling is a body that brings so many bytes and then nothing more.
type stalling struct {
	left    int
	reached chan struct{}
	until   <-chan struct{}
}

func (s *stalling) Read(p []byte) (int, error) {
	if s.left == 0 {
		<-s.until
		return 0, errors.New("stalled to the end")
	}
	n := min(len(p), s.left)
	s.left -= n
	return n, nil
}

// TestEveryRequestEnds announces bodies that never come, to all handlers. Each request
// has an end.
func TestEveryRequestEnds(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	create(t.Context(), t, client, "s")
	admin := strings.TrimPrefix(server.AdminURL(), "http://")
	public := strings.TrimPrefix(server.URL(), "http://")
	ended := make(chan string)
	count := 0
	begin := func(address, head, drip string) {
		count++
		go func() { ended <- endOf(address, head, drip) }()
	}
	for _, address := range []string{public, admin} {
		for _, line := range []string{
			"GET /v1/stream/s", "POST /v1/stream/s", "PUT /v1/stream/new", "DELETE /v1/stream/none", "OPTIONS /v1/stream/s",
			"PUT /v1/stream/__ds/subscriptions/a", "POST /v1/stream/__ds/subscriptions/a/claim",
			"GET /v1/stream/__ds/jwks.json", "GET /healthz", "POST /v1/cluster/members", "PATCH /elsewhere",
		} {
			for _, length := range []string{"Content-Length: 70", "Content-Length: 70000", "Content-Length: 7000000", "Transfer-Encoding: chunked"} {
				head := line + " HTTP/1.1\r\nHost: " + address + "\r\nContent-Type: text/plain\r\n" + length + "\r\n\r\n"
				begin(address, head, "")
			}
			begin(address, line+" HTTP/1.1\r\nHost: "+address+"\r\nContent-Length: 70000\r\n\r\n", "x")
		}
		begin(address, "GET / HT", "")
		begin(address, "GET / HTTP/1.1\r\nHost: localhost\r\n", "A: b\r\n")
	}
	for range count {
		if failure := <-ended; failure != "" {
			t.Error(failure)
		}
	}
}

// endOf sends a request that stays incomplete and returns "" once the connection has
// ended.
func endOf(address, head, drip string) string {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, head)
	stop := make(chan struct{})
	defer close(stop)
	go trickle(conn, drip, stop)
	_ = conn.SetReadDeadline(time.Now().Add(timeout))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Sprintf("%q with %q is open for good", head, drip)
	}
	return ""
}

func trickle(conn net.Conn, drip string, stop <-chan struct{}) {
	if drip == "" {
		return
	}
	for tick := time.NewTicker(time.Second); ; {
		select {
		case <-stop:
			tick.Stop()
			return
		case <-tick.C:
			_, _ = io.WriteString(conn, drip)
		}
	}
}
