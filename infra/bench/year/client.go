package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ursula/infra/bench"
)

// patience is how long a request is repeated.
const patience = 2 * time.Minute

// client sends one request at a time. It costs less CPU time than http.Client, which would hide the
// servers' differences.
type client struct {
	roots []string
	node  int
	root  *url.URL
	conn  net.Conn
	in    *bufio.Reader
}

func newClient(t bench.Target, node int) *client {
	return &client{roots: strings.Split(t.URL, ","), node: node}
}

// stalledLog is part of the response to a write whose group has applied nothing for ten seconds.
const stalledLog = "the log has made no progress"

// do repeats a request until it succeeds, or gets an error that is not temporary. A stalled log is
// temporary, but is the fault that these benchmarks look for, so it counts as an error. Each line
// of headers ends in CRLF.
func (c *client) do(method, path, headers, body string) (r *http.Response, content []byte, err error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		r, content, err = c.exchange(method, path, headers, body, deadline)
		if err == nil && r.StatusCode >= 300 {
			err = fmt.Errorf("status %d: %.300s", r.StatusCode, content)
		}
		if err == nil {
			return r, content, nil
		}
		refused := r != nil && r.StatusCode < 500 && r.StatusCode != http.StatusTooManyRequests
		if refused || strings.Contains(err.Error(), stalledLog) || time.Now().After(deadline) {
			return r, content, fmt.Errorf("%s %s: %w", method, path, err)
		}
		c.close()
		c.node++
	}
}

func (c *client) exchange(method, path, headers, body string, deadline time.Time) (_ *http.Response, _ []byte, err error) {
	if c.conn == nil {
		if c.root, err = url.Parse(c.roots[c.node%len(c.roots)]); err != nil {
			return nil, nil, err
		}
		if c.conn, err = net.Dial("tcp", c.root.Host); err != nil {
			return nil, nil, err
		}
		c.in = bufio.NewReader(c.conn)
	}
	_ = c.conn.SetDeadline(deadline) // the write fails too
	const request = "%s %s/%s HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s"
	if _, err := fmt.Fprintf(c.conn, request, method, c.root.Path, path, c.root.Host, headers, len(body), body); err != nil {
		return nil, nil, err
	}
	r, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, nil, err
	}
	content, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, nil, err
	}
	return r, content, nil
}

func (c *client) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}
