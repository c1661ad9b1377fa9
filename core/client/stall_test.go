package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// scripted returns a stream whose connections each get the next answer, and then stay open. In an
// answer, a bar stands for a pause of a minute. It is for a synctest bubble.
func scripted(attempts int, answers ...string) *Stream {
	dial := func(context.Context, string, string) (net.Conn, error) {
		if len(answers) == 0 {
			return nil, errors.New("no answer is left")
		}
		near, far := net.Pipe()
		go func(answer string) {
			_, _ = http.ReadRequest(bufio.NewReader(far))
			for i, part := range strings.Split(answer, "|") {
				time.Sleep(time.Duration(min(i, 1)) * time.Minute)
				if part != "" {
					_, _ = io.WriteString(far, part)
				}
			}
			_, _ = io.Copy(io.Discard, far)
		}(answers[0])
		answers = answers[1:]
		return near, nil
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	s, _ := Open("http://127.0.0.1/s", Options{HTTP: &http.Client{Transport: transport}, Retry: Retry{Attempts: attempts}})
	return s
}

func TestStalledResponses(t *testing.T) {
	const (
		page   = "HTTP/1.1 200 OK\r\nStream-Next-Offset: 4\r\nStream-Closed: true\r\nContent-Length: 4\r\n\r\n"
		events = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
		ab     = "event: data\ndata: ab\n\n"
		first  = ab + "event: control\ndata: {\"streamNextOffset\":\"2\"}\n\n"
		last   = "event: data\ndata: cd\n\nevent: control\ndata: {\"streamNextOffset\":\"4\",\"streamClosed\":true}\n\n"
	)
	for name, c := range map[string]struct {
		live     Mode // Auto: not live
		answers  []string
		failures int
	}{
		"page without a header":      {Auto, []string{"", page + "abcd"}, 1},
		"half a page":                {Auto, []string{page + "ab", page + "abcd"}, 1},
		"slow page":                  {Auto, []string{page + "|a|b|c|d"}, 0},
		"half a long poll":           {LongPoll, []string{page, page + "ab", page + "abcd"}, 1},
		"idle long poll":             {LongPoll, []string{page, "|||||" + page + "abcd"}, 0},
		"half an event":              {SSE, []string{page, events + ab[:15], events + first + last}, 1},
		"data without control":       {SSE, []string{page, events + ab, events + first + last}, 1},
		"idle without heartbeats":    {SSE, []string{page, events, events + first, events, events + last}, 0},
		"idle with heartbeats":       {SSE, []string{page, events + first + strings.Repeat("|:\n\n", 5) + last}, 0},
		"events for a slow consumer": {SSE, []string{page, events + first + "|" + last}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			read := func(attempts int) (got []byte, err error) {
				synctest.Test(t, func(t *testing.T) {
					s := scripted(attempts, c.answers...)
					batches := s.Pages(t.Context(), Start)
					if c.live != Auto {
						batches = s.Tail(t.Context(), Start, c.live)
					}
					for b, failed := range batches {
						got, err = slices.Concat(got, b.Data), failed
						if strings.Contains(name, "slow consumer") {
							time.Sleep(time.Hour)
						}
					}
				})
				return got, err
			}
			if got, err := read(c.failures + 1); string(got) != "abcd" || err != nil {
				t.Errorf("read %q, %v", got, err)
			}
			if c.failures == 0 {
				return
			}
			if got, err := read(1); len(got) > 0 || !errors.Is(err, errStalled) || errors.Is(err, context.Canceled) {
				t.Errorf("with one attempt: read %q, %v", got, err)
			}
		})
	}
}
