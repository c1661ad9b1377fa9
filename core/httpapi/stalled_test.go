package httpapi

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/socket/sockettest"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/writev"
)

// pipes is a server whose connections hold nothing back and live in virtual time.
type pipes struct{ *sockettest.Pipes }

// get asks for a stream and returns the answer, of which nothing but the head was read.
func (l pipes) get(t *testing.T, target string) *http.Response {
	t.Helper()
	client, err := l.Dial(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if _, err := fmt.Fprintf(client, "GET %s%s HTTP/1.1\r\nHost: x\r\n\r\n", Root, target); err != nil {
		t.Fatal(err)
	}
	res, err := http.ReadResponse(bufio.NewReader(client), nil)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// Clients that do not take their answers keep the memory for answers from nobody: when
// others need it, they are given up. One that is slow is not.
func TestStalledAnswersGiveWay(t *testing.T) {
	for _, query := range []string{"", "?offset=-1&live=sse"} {
		synctest.Test(t, func(t *testing.T) {
			h, l, end := serveManyReaders(t, 2<<20)
			defer end()
			slow := l.get(t, "s")
			stalled := l.get(t, "s"+query)
			for h.reads.pages.responses.large.Free() >= 256<<10 { // SSE has a piece and a buffer
				l.get(t, "s"+query)
			}
			for h.reads.pages.responses.large.Free() >= 128<<10 {
				l.get(t, "s")
			}
			if res := l.get(t, "s"); res.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("at once: %s", res.Status)
			}
			for range 3 {
				_, _ = io.CopyN(io.Discard, slow.Body, 200<<10)
				time.Sleep(3 * time.Second)
			}
			for range 3 {
				res := l.get(t, "s")
				if n, err := io.Copy(io.Discard, res.Body); n != 2<<20 || err != nil {
					t.Errorf("after a while: %s, %d bytes, %v", res.Status, n, err)
				}
			}
			if n, err := io.Copy(io.Discard, slow.Body); n != 2<<20-3*200<<10 || err != nil {
				t.Errorf("the slow client: %d bytes, %v", n, err)
			}
			if query == "" {
				if _, err := io.Copy(io.Discard, stalled.Body); err == nil {
					t.Error("the first stalled client was not given up")
				}
			}
		})
	}
}

// A client that was given up within the last piece sees that the answer is not whole: its
// connection ends, and brings nothing that could be taken for the rest.
func TestAGivenUpAnswerEndsItsConnection(t *testing.T) {
	const size = 100 << 10
	synctest.Test(t, func(t *testing.T) {
		h, l, end := serveManyReaders(t, size)
		defer end()
		stalled := l.get(t, "s")
		for h.reads.pages.responses.large.Free() >= size {
			l.get(t, "s")
		}
		for range 3 {
			l.get(t, "s")
			time.Sleep(3 * time.Second)
		}
		if n, err := io.Copy(io.Discard, stalled.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d of %d bytes, %v", n, size, err)
		}
	})
}

func TestAGivenUpBodyEndsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, client := serveLargeUnits(t, 1)
		res, err := client.Get("http://x" + Root + "rows?record=0&max_records=20") // one write
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * responseStall)
		h.reads.pages.responses.evictStalled(maxInteger)
		synctest.Wait()
		if n, err := io.Copy(io.Discard, res.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}

// serveManyReaders serves a stream of so many bytes with little memory for answers, over pipes,
// which hold nothing for a client that does not read.
func serveManyReaders(t *testing.T, size int) (h *Handler, l pipes, end func()) {
	st := httpapitest.New()
	createIn(t, st, "text/plain")
	push(t, st, "s", "text/plain", strings.Repeat("x", size), false)
	h = newHandler(st, func(o *Options) { o.Answers = 1 << 20 })
	l = pipes{sockettest.Listen()}
	server := &http.Server{Handler: h, ConnContext: writev.Context}
	go server.Serve(writev.Listener(l))
	return h, l, func() {
		server.Close()
		h.DismissAll()
	}
}
