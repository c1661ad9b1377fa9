package hostile

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// misdeed is what one hostile client does with a connection before it opens the next.
type misdeed struct {
	name    string
	clients int
	commit  func(ctx context.Context, conn net.Conn) error
	done    *atomic.Int64 // how often the misdeed was begun
}

const (
	// between is the pause of a hostile client between two connections: there are to be
	// many of them, and not all of the machine's time.
	between = time.Second
	// drip is the pause between two pieces of what a slow client sends.
	drip = 500 * time.Millisecond
	// takeWithin ends the wait for an answer.
	takeWithin = 5 * time.Second
)

// misdeeds are all that happens at once. The stream "large" holds a message of many MiB
// and "beside" is one that others write to.
func misdeeds() []misdeed {
	say := func(text string) func(context.Context, net.Conn) error {
		return func(_ context.Context, conn net.Conn) error {
			_, err := io.WriteString(conn, text)
			return err
		}
	}
	get := func(target string) string { return "GET /v1/stream/" + target + " HTTP/1.1\r\nHost: localhost\r\n\r\n" }
	deeds := []misdeed{
		{name: "idle", clients: 200, commit: untilClosed(say(""))},
		{name: "silent after a head", clients: 60, commit: untilClosed(say(posting("beside", 64<<10)))},
		{name: "slow head", clients: 30, commit: dripping("GET /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\nX-Slow: ")},
		{name: "slow body", clients: 30, commit: dripping(posting("beside", mib))},
		{name: "takes no answer", clients: 30, commit: untilReset(say(get("large")))},
		{name: "takes no events", clients: 30, commit: untilReset(say(get("beside?offset=-1&live=sse")))},
		{name: "greedy reader", clients: 2, commit: taking(get("large"))},
		{name: "greedy writer", clients: 2, commit: taking(posting("greedy", 8*mib) + strings.Repeat("x", 8*mib))},
	}
	for i, game := range games() {
		deeds = append(deeds, misdeed{name: fmt.Sprintf("game %d with headers", i), clients: 1, commit: taking(game)})
	}
	for i := range deeds {
		deeds[i].done = new(atomic.Int64)
	}
	return deeds
}

// games are requests that are wrong, or nearly.
func games() []string {
	const post = "POST /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\n"
	return []string{
		"GET /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\nX-Long: " + strings.Repeat("x", mib) + "\r\n\r\n",
		"GET /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\n" + strings.Repeat("X-Many: x\r\n", 10_000) + "\r\n",
		"GET /v1/stream/" + strings.Repeat("%2F", 10_000) + " HTTP/1.1\r\nHost: localhost\r\n\r\n",
		post + "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		post + "Content-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
		post + "Transfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
		strings.Repeat("HEAD /v1/stream/beside HTTP/1.1\r\nHost: localhost\r\n\r\n", 1000),
		"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
	}
}

// run has all clients of a misdeed at work until ctx ends.
func (m misdeed) run(ctx context.Context, address string, all *sync.WaitGroup) {
	for i := range m.clients {
		all.Go(func() {
			pause := time.NewTimer(between * time.Duration(i) / time.Duration(m.clients))
			defer pause.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-pause.C:
				}
				m.once(ctx, address)
				pause.Reset(between)
			}
		})
	}
}

// once ignores errors: what befalls a hostile client is not of interest.
func (m misdeed) once(ctx context.Context, address string) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	m.done.Add(1)
	_ = m.commit(ctx, conn)
}

// untilClosed waits after a deed until the server ends the connection.
func untilClosed(deed func(context.Context, net.Conn) error) func(context.Context, net.Conn) error {
	return func(ctx context.Context, conn net.Conn) error {
		if err := deed(ctx, conn); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, conn)
		return err
	}
}

// untilReset reads nothing after a deed. A server that has given up resets what is sent
// to it afterwards.
func untilReset(deed func(context.Context, net.Conn) error) func(context.Context, net.Conn) error {
	return func(ctx context.Context, conn net.Conn) error {
		if err := deed(ctx, conn); err != nil {
			return err
		}
		return dripping("")(ctx, conn)
	}
}

// dripping sends a text, and then a byte now and then.
func dripping(text string) func(context.Context, net.Conn) error {
	return func(ctx context.Context, conn net.Conn) error {
		_, err := io.WriteString(conn, text)
		tick := time.NewTicker(drip)
		defer tick.Stop()
		for err == nil {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-tick.C:
				_, err = conn.Write([]byte{'x'})
			}
		}
		return err
	}
}

// taking sends a request and takes the answer.
func taking(request string) func(context.Context, net.Conn) error {
	return func(_ context.Context, conn net.Conn) error {
		if err := conn.SetDeadline(time.Now().Add(takeWithin)); err != nil {
			return err
		}
		go io.Copy(conn, bytes.NewReader([]byte(request))) // ends with the connection
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		_, err = io.Copy(io.Discard, answer.Body)
		return err
	}
}
