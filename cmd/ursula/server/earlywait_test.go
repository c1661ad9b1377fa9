package server

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/integration/lib/certificate"
	"ursula/integration/lib/harness"
)

// TestAnEarlyAppendsWaitEndsWithAResetButNotWithAHalfClose uses the three ways in which an HTTP/1.1
// request is served.
func TestAnEarlyAppendsWaitEndsWithAResetButNotWithAHalfClose(t *testing.T) {
	t.Parallel()
	path, trust := certificate.Write(t, t.TempDir())
	for name, change := range map[string]func(*config.Config){
		"event loop": func(*config.Config) {},
		"net/http":   func(c *config.Config) { c.HTTPFront = config.HTTPStandard },
		"TLS":        func(c *config.Config) { c.TLS.Cert, c.TLS.Key = path, path },
	} {
		t.Run(name, func(t *testing.T) {
			c := plain(t)
			change(&c)
			s := run(t, c)[0]
			// On a stalled machine, a wait can end by itself before the test has acted.
			sendEarly := func() (p *rawProducer, early rawRequest) {
				harness.Until(t, "an early append", func() bool {
					p = newRawProducer(t, s.url, trust.RootCAs)
					early = p.append(2, "B")
					for end := time.Now().Add(time.Second); s.feed.Watches() == 0 && time.Now().Before(end); {
						time.Sleep(time.Millisecond)
					}
					return s.feed.Watches() == 1
				})
				return p, early
			}
			harness.Until(t, "an append that waits past a half-close", func() bool {
				p, early := sendEarly()
				_ = early.conn.(halfCloser).CloseWrite()
				p.append(1, "A").expect(http.StatusOK)
				return early.status() == http.StatusOK
			})

			p, early := sendEarly()
			_ = early.socket.SetLinger(0)
			early.socket.Close()
			p.append(1, "A").expect(http.StatusOK)
			// This append waits for half a second, so the other wait has ended afterwards.
			p.append(4, "D").expect(http.StatusConflict)
			p.append(2, "C").expect(http.StatusOK) // 204 if B has taken the number
		})
	}
}

// rawProducer writes to a stream of its own, with a new connection for each request.
type rawProducer struct {
	t     *testing.T
	url   *url.URL
	roots *x509.CertPool
}

type rawRequest struct {
	t      *testing.T
	socket *net.TCPConn
	conn   net.Conn // socket, or TLS over it
}

// newRawProducer creates a stream, and stores append 0.
func newRawProducer(t *testing.T, root string, roots *x509.CertPool) *rawProducer {
	address, _ := url.Parse(fmt.Sprint(root, "early-", time.Now().UnixNano()))
	p := &rawProducer{t, address, roots}
	p.send("PUT", "", "").expect(http.StatusCreated)
	p.append(0, "0").expect(http.StatusOK)
	return p
}

func (p *rawProducer) append(seq int, body string) rawRequest {
	return p.send("POST", fmt.Sprintf("Producer-Id: p\r\nProducer-Epoch: 0\r\nProducer-Seq: %d\r\n", seq), body)
}

func (p *rawProducer) send(method, headers, body string) rawRequest {
	conn, err := net.Dial("tcp", p.url.Host)
	if err != nil {
		p.t.Fatal(err)
	}
	r := rawRequest{p.t, conn.(*net.TCPConn), conn}
	p.t.Cleanup(func() { conn.Close() })
	if p.url.Scheme == "https" {
		r.conn = tls.Client(conn, &tls.Config{RootCAs: p.roots, ServerName: p.url.Hostname()})
	}
	_ = r.conn.SetDeadline(time.Now().Add(harness.Timeout))
	_, _ = fmt.Fprintf(r.conn, "%s %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\n%sContent-Length: %d\r\n\r\n%s",
		method, p.url.Path, headers, len(body), body) // a failure shows in the response
	return r
}

func (r rawRequest) status() int {
	r.t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(r.conn), nil)
	if err != nil {
		r.t.Fatal(err)
	}
	return response.StatusCode
}

func (r rawRequest) expect(want int) {
	r.t.Helper()
	if got := r.status(); got != want {
		r.t.Fatalf("the status is %d, want %d", got, want)
	}
}
