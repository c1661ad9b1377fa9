package pace_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/pace"
)

// A client that takes nothing, or next to nothing, is given up; one that is slow is not.
func TestSend(t *testing.T) {
	const size = 100_000
	for name, row := range map[string]struct {
		bytes int // taken in each pause
		pause time.Duration
		whole bool
	}{
		"takes nothing":             {0, time.Hour, false},
		"takes a byte a second":     {1, time.Second, false},
		"takes a kilobyte a second": {1 << 10, time.Second, true},
		"rests for a while":         {50_000, 25 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				var reader sync.WaitGroup
				defer reader.Wait()
				defer client.Close()
				reader.Go(func() {
					for buf := make([]byte, row.bytes); row.bytes > 0; time.Sleep(row.pause) {
						if _, err := io.ReadFull(client, buf); err != nil {
							return
						}
					}
				})
				n, err := pace.Send(server, net.Buffers{make([]byte, size/2), make([]byte, size/2)})
				if row.whole && (n != size || err != nil) || !row.whole && !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%d bytes, %v", n, err)
				}
				server.Close()
			})
		})
	}
}

// http2 returns a server for a handler over HTTP/2 in virtual time, and a client of it.
func http2(h http.Handler) (client *http.Client, end func()) {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	l := sockettest.Listen()
	s := &http.Server{Handler: pace.New(pace.Default(), 0).Handler(h), Protocols: protocols}
	go s.Serve(l)
	transport := &http.Transport{Protocols: protocols, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return l.Dial(ctx, address)
	}}
	return &http.Client{Transport: transport}, func() {
		transport.CloseIdleConnections()
		s.Close()
	}
}

// Over HTTP/2 a client may read from its connection and take nothing of a response.
func TestResponsesThatAreNotTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := bytes.Repeat([]byte("0123456789"), 1<<20)
		ended := make(chan error, 1)
		client, end := http2(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, err := w.Write(page)
			ended <- err
		}))
		defer end()
		slow, err := client.Get("http://x/")
		if err != nil {
			t.Fatal(err)
		}
		defer slow.Body.Close()
		if <-ended == nil {
			t.Error("a response of which nothing was taken was written whole")
		}
		if _, err := io.Copy(io.Discard, slow.Body); err == nil {
			t.Error("it ended as if it was whole")
		}
		good, err := client.Get("http://x/")
		if err != nil {
			t.Fatal(err)
		}
		defer good.Body.Close()
		for buf := make([]byte, 1<<20); err == nil; time.Sleep(20 * time.Second) {
			_, err = io.ReadFull(good.Body, buf)
		}
		if err != io.EOF && err != io.ErrUnexpectedEOF || <-ended != nil {
			t.Errorf("a slow client lost the stream: %v", err)
		}
	})
}

// A handler may take its time between two writes.
func TestARestAfterAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, end := http2(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for range 3 {
				if _, err := io.WriteString(w, "event"); err != nil {
					t.Error(err)
				}
				if err := http.NewResponseController(w).Flush(); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Hour)
			}
		}))
		defer end()
		res, err := client.Get("http://x/")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if got, err := io.ReadAll(res.Body); err != nil || string(got) != "eventeventevent" {
			t.Errorf("%q, %v", got, err)
		}
	})
}
