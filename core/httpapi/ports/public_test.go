package ports

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
)

// slowLink receives about 256 KiB a second.
type slowLink struct{ net.Conn }

func (c slowLink) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * time.Second / (256 << 10))
	return n, err
}

// overSlowLink serves a handler as the public port does, and returns an HTTP/2 client for it.
func overSlowLink(t *testing.T, handler http.HandlerFunc) *http.Client {
	public := Ports{Log: slog.New(slog.DiscardHandler)}.Public(PublicOptions{
		Handler: handler, Connections: func() int { return 100 }, HeaderBytes: 64 << 10})
	pipes := sockettest.Listen()
	go func() { _ = public.Server.Serve(pipes) }() // ends by Close
	transport := &http.Transport{Protocols: new(http.Protocols), MaxConnsPerHost: 1,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := pipes.Dial(ctx, address)
			return slowLink{conn}, err
		}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		public.Server.Close()
		time.Sleep(time.Minute)
	})
	return &http.Client{Transport: transport}
}

// A client that reads as fast as its link allows gets all responses, whatever their priorities.
func TestPriorityStarvesNoResponse(t *testing.T) {
	for name, priorities := range map[string][]string{
		"none":        {"", "", "", ""},
		"incremental": {"u=1, i", "u=1, i", "u=1, i", "u=1, i"},
		"equal":       {"u=4", "u=4", "u=4", "u=4"},
		"one is low":  {"u=1, i", "u=1, i", "u=1, i", "u=5, i"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				page := make([]byte, 8<<20)
				client := overSlowLink(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(page) })
				var readers sync.WaitGroup
				for i, priority := range priorities {
					readers.Go(func() {
						start := time.Now()
						r, _ := http.NewRequest(http.MethodGet, "http://node.test/", nil)
						if priority != "" {
							r.Header.Set("Priority", priority)
						}
						response, err := client.Do(r)
						if err == nil {
							_, err = io.Copy(io.Discard, response.Body)
							response.Body.Close()
						}
						if err != nil {
							t.Errorf("read %d, after %v: %v", i, time.Since(start), err)
						}
					})
					time.Sleep(time.Second)
				}
				readers.Wait()
			})
		})
	}
}

// The documented limit on headers is their size.
func TestManySmallHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := overSlowLink(t, func(http.ResponseWriter, *http.Request) {})
		r, _ := http.NewRequest(http.MethodGet, "http://node.test/", nil)
		for i := range 501 {
			r.Header.Add("X-Tag", fmt.Sprint(i))
		}
		response, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Error(response.Status)
		}
	})
}

// A member forwards a request about a subscription with the client's headers, so the internal port
// must accept what the public one does.
func TestManySmallHeadersAreForwarded(t *testing.T) {
	pipes := sockettest.Listen()
	defer pipes.Close()
	Ports{Log: slog.New(slog.DiscardHandler)}.Internal(pipes, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return pipes.Dial(ctx, address)
	}}
	defer transport.CloseIdleConnections()
	r, _ := http.NewRequest(http.MethodGet, "http://node.test/", nil)
	for i := range 501 {
		r.Header.Add("X-Tag", fmt.Sprint(i))
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Error(response.Status)
	}
}
