package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"strings"
	"syscall"
)

// conn is a kept-alive HTTP/1.1 connection for one goroutine, with one request
// under way at most.
type conn struct {
	host host
	net  net.Conn
	in   *bufio.Reader

	sender    *sender // may be nil
	keptAlive bool    // the server has responded, and has not announced that it closes
}

// readBuffer holds the head of a response, and a small body with it.
const readBuffer = 4 << 10

// dial connects to an HTTP server.
func dial(ctx context.Context, to host) (*conn, error) {
	if to.nats {
		return nil, errOnlyAppend
	}
	return connect(ctx, to)
}

func connect(ctx context.Context, to host) (*conn, error) {
	nc, err := to.dial(ctx)
	if err != nil {
		return nil, err
	}
	return &conn{host: to, net: nc, in: bufio.NewReaderSize(nc, readBuffer), sender: newSender(nc)}, nil
}

func (c *conn) close() { _ = c.net.Close() }

// head has the status and the relevant headers of a response.
type head struct {
	status  int
	length  int64 // body size; -1: until the connection closes
	chunked bool
	closes  bool   // the server ends the connection after the body
	next    string // Stream-Next-Offset
	atTail  bool   // Stream-Up-To-Date
	base64  bool   // stream-sse-data-encoding
	gzip    bool   // Content-Encoding
}

// send writes a request whose response is read next. It avoids the sender if the server may already
// have sent its last bytes, such as the refusal of a new connection.
func (c *conn) send(request []byte) error {
	if c.sender != nil && c.keptAlive && c.in.Buffered() == 0 {
		return c.sender.send(request)
	}
	_, err := c.net.Write(request)
	return err
}

// exchange sends a whole request, and receives its response without the body.
func (c *conn) exchange(request []byte) (head, error) {
	if err := c.send(request); err != nil {
		return head{}, err
	}
	h, err := c.receive()
	if err != nil {
		return h, err
	}
	return h, c.skip(h)
}

// skip discards a response's body.
func (c *conn) skip(h head) error {
	if h.length == 0 && !h.chunked {
		return nil
	}
	_, err := io.Copy(io.Discard, c.body(h))
	return err
}

// exchangeHead is exchange for a HEAD request, whose response says a length and has no body.
func (c *conn) exchangeHead(request []byte) (head, error) {
	if err := c.send(request); err != nil {
		return head{}, err
	}
	return c.receive()
}

// receive reads a response up to its body.
func (c *conn) receive() (head, error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return head{}, err
	}
	h := head{length: -1}
	h.status, err = status(line)
	if err != nil {
		return head{}, err
	}
	for {
		line, err = c.in.ReadSlice('\n')
		if err != nil {
			return head{}, noEOF(err)
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			break
		}
		h.field(line)
	}
	if h.status == 204 || h.status == 304 {
		h.length, h.chunked = 0, false
	}
	c.keptAlive = !h.closes
	return h, nil
}

// status reads the three digits of "HTTP/1.1 204 No Content".
func status(line []byte) (int, error) {
	_, rest, found := bytes.Cut(line, []byte(" "))
	if !found || len(rest) < 3 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return 0, fmt.Errorf("not an HTTP/1 response: %.40q", line)
	}
	return strconv.Atoi(string(rest[:3]))
}

// field parses a header line. It switches on the name's length first, since most headers are
// ignored.
func (h *head) field(line []byte) {
	name, value, _ := bytes.Cut(line, []byte(":"))
	switch len(name) {
	case len("Connection"):
		h.closes = h.closes || is(name, "connection") && is(trim(value), "close")
	case len("Content-Length"):
		if is(name, "content-length") {
			h.length, _ = strconv.ParseInt(string(trim(value)), 10, 64)
		}
	case len("Content-Encoding"):
		h.gzip = h.gzip || is(name, "content-encoding") && is(trim(value), "gzip")
	case len("Transfer-Encoding"): // also Stream-Up-To-Date
		h.chunked = h.chunked || is(name, "transfer-encoding") && is(trim(value), "chunked")
		h.atTail = h.atTail || is(name, "stream-up-to-date") && is(trim(value), "true")
	case len("Stream-Next-Offset"):
		if is(name, "stream-next-offset") {
			h.next = string(trim(value))
		}
	case len("Stream-SSE-Data-Encoding"):
		h.base64 = h.base64 || is(name, "stream-sse-data-encoding")
	}
}

func is(word []byte, want string) bool { return bytes.EqualFold(word, []byte(want)) }

func trim(value []byte) []byte { return bytes.Trim(value, " \t") }

// host has a node's address and the client's settings for it.
type host struct {
	address    string // host:port
	tls        *tls.Config
	token      string // "" for none
	nats       bool   // the node speaks the protocol of NATS, and gets no token
	jetStreams int    // number of streams to create in JetStream; 0 for the default
	browser    bool   // SSE requests accept compression
	maxSegment int    // bytes of a TCP segment; 0 for what the route allows
}

func (h host) dial(ctx context.Context) (net.Conn, error) {
	var d net.Dialer
	if h.maxSegment > 0 {
		d.Control = h.limitSegments
	}
	if h.tls != nil {
		secure := tls.Dialer{NetDialer: &d, Config: h.tls}
		return secure.DialContext(ctx, "tcp", h.address)
	}
	return d.DialContext(ctx, "tcp", h.address)
}

func (h host) limitSegments(_, _ string, socket syscall.RawConn) (err error) {
	closed := socket.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, h.maxSegment)
	})
	return cmp.Or(closed, err)
}

// field is one line of a request's head.
type field struct{ name, value string }

// request builds a whole HTTP/1.1 request.
func request(method string, to host, path string, body []byte, fields ...field) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, path, to.address)
	if to.token != "" {
		fmt.Fprintf(&b, "Authorization: Bearer %s\r\n", to.token)
	}
	for _, f := range fields {
		fmt.Fprintf(&b, "%s: %s\r\n", f.name, f.value)
	}
	if body != nil || method == "POST" || method == "PUT" {
		fmt.Fprintf(&b, "Content-Length: %d\r\n", len(body))
	}
	b.WriteString("\r\n")
	return append([]byte(b.String()), body...)
}

func contentType(value string) field { return field{"Content-Type", value} }

// digits is a slice of a request that holds a decimal number. It is left-padded with spaces, which
// HTTP ignores before a header's value, so that the number can grow in place.
type digits []byte

// seqWidth is enough digits for the sequence numbers of any run.
const seqWidth = 12

// set writes n in place.
func (d digits) set(n uint64) {
	for i := len(d) - 1; i >= 0; i-- {
		if n == 0 && i < len(d)-1 {
			d[i] = ' '
			continue
		}
		d[i] = byte('0' + n%10)
		n /= 10
	}
}

// producerFields returns the headers of an idempotent producer, with a placeholder for the sequence
// number.
func producerFields(id string) []field {
	return []field{
		{"Producer-Id", id},
		{"Producer-Epoch", "0"},
		{seqHeader, strings.Repeat(" ", seqWidth-1) + "0"},
	}
}

const seqHeader = "Producer-Seq"

// seqField finds the digits of the sequence number in a request built with producerFields.
func seqField(req []byte) digits {
	at := strings.Index(string(req), seqHeader+": ") + len(seqHeader+": ")
	return digits(req[at : at+seqWidth])
}

// body returns the reader of a response's body. It must be read to its end before the next
// exchange.
func (c *conn) body(h head) io.Reader {
	switch {
	case h.chunked:
		return &chunkedBody{in: c.in, chunks: httputil.NewChunkedReader(c.in)}
	case h.length >= 0:
		return &sizedBody{in: c.in, left: h.length}
	}
	return c.in
}

// chunkedBody reads a chunked body together with the empty line after its last chunk,
// which httputil leaves to its caller.
type chunkedBody struct {
	in     *bufio.Reader
	chunks io.Reader
}

func (b *chunkedBody) Read(p []byte) (int, error) {
	n, err := b.chunks.Read(p)
	if err != io.EOF {
		return n, err
	}
	for { // trailers, if any, end with an empty line
		line, err := b.in.ReadSlice('\n')
		if err != nil {
			return n, noEOF(err)
		}
		if len(bytes.TrimRight(line, "\r\n")) == 0 {
			return n, io.EOF
		}
	}
}

// sizedBody reads a body of known length, and fails if it is truncated.
type sizedBody struct {
	in   io.Reader
	left int64
}

func (b *sizedBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	n, err := b.in.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, noEOF(err)
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
