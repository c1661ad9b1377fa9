package server

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
)

// halfCloser is a TCP or TLS connection.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// TestHalfClosedPipelines uses the three ways in which an HTTP/1.1 request is served, one on each
// member.
func TestHalfClosedPipelines(t *testing.T) {
	t.Parallel()
	configs := trio(t, func() config.Config {
		c := plain(t)
		c.LongPollTimeout = time.Hour
		return c
	})
	path, trust := certificate.Write(t, t.TempDir())
	configs[1].HTTPFront = config.HTTPStandard
	configs[2].TLS.Cert, configs[2].TLS.Key = path, path
	for i, s := range run(t, configs...) {
		root, _ := url.Parse(s.url)
		send := func(requests ...string) halfCloser {
			conn, err := net.Dial("tcp", root.Host)
			if err != nil {
				t.Fatal(err)
			}
			if root.Scheme == "https" {
				conn = tls.Client(conn, &tls.Config{RootCAs: trust.RootCAs, ServerName: root.Hostname()})
			}
			t.Cleanup(func() { conn.Close() })
			_ = conn.SetDeadline(time.Now().Add(harness.Timeout))
			_, _ = io.WriteString(conn, strings.Join(requests, ""))
			return conn.(halfCloser)
		}
		expect := func(statuses []int, last string, requests ...string) {
			t.Helper()
			conn := send(requests...)
			_ = conn.CloseWrite()
			var got []int
			var body []byte
			for in := bufio.NewReader(conn); len(got) < len(requests); {
				r, err := http.ReadResponse(in, nil)
				if err != nil {
					break
				}
				got = append(got, r.StatusCode)
				body, _ = io.ReadAll(r.Body)
			}
			if !slices.Equal(got, statuses) || !strings.Contains(string(body), last) {
				t.Errorf("server %d, %.60q: got %v and %q, want %v and %q", i, requests, got, body, statuses, last)
			}
		}
		request := func(method, suffix, body string) string {
			return fmt.Sprintf("%s %s%d%s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s",
				method, root.Path, i, suffix, len(body), body)
		}
		expect([]int{201}, "", request("PUT", "", "a"))
		expect([]int{204}, "", strings.Replace(request("POST", "", "b"), "\r\n", "\r\nConnection: close\r\n", 1))
		refused := request("POST", "/%2e%2e/x", request("POST", "", "hidden"))
		expect([]int{204, 400, 204, 200}, "abcd", request("POST", "", "c"), refused, request("POST", "", "d"), request("GET", "", ""))
		expect([]int{200}, "abcd", request("GET", "?offset=-1&live=long-poll", ""))
		expect([]int{200}, "data:abcd", request("GET", "?offset=-1&live=sse", ""))
		for _, waiting := range []string{"?offset=now&live=long-poll", "?awareness=default&offset=now&live=long-poll"} {
			expect([]int{204}, "", request("GET", waiting, ""))

			harness.Until(t, "no live reader", func() bool { return s.handler.LiveReaders() == 0 })
			leaving := send(request("GET", waiting, ""))
			harness.Until(t, "a live reader", func() bool { return s.handler.LiveReaders() == 1 })
			leaving.Close()
			harness.Until(t, "its release", func() bool { return s.handler.LiveReaders() == 0 })
		}
	}
}
