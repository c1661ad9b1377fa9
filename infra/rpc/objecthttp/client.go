package objecthttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ursula/core/objstore"
)

// maxIdleConns is how many connections to a peer are kept for the next call.
const maxIdleConns = 4

// ClientOptions configure a Client. Dial is required.
type ClientOptions struct {
	// Dial opens a connection to the object server of a peer.
	Dial func(ctx context.Context, peer string) (net.Conn, error)
	Idle time.Duration // 0 means DefaultIdle
}

// Client calls the object servers of peers. It implements peerstore.Remote.
type Client struct {
	http *http.Client
	idle time.Duration
}

// NewClient returns a client without connections.
func NewClient(o ClientOptions) *Client {
	idle := cmp.Or(o.Idle, DefaultIdle)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		peer, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return o.Dial(ctx, peer)
	}
	return &Client{idle: idle, http: &http.Client{Transport: &http.Transport{
		DialContext: dial, DisableCompression: true,
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: idle, ExpectContinueTimeout: idle,
		WriteBufferSize: pieceSize, ReadBufferSize: pieceSize,
	}}}
}

// Close closes the connections that are not in use.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Put implements peerstore.Remote. It waits for 100 Continue before it reads from r.
func (c *Client) Put(ctx context.Context, peer, key string, size int64, r io.Reader) error {
	_, err := c.do(ctx, call{method: http.MethodPut, peer: peer, key: key, body: newOutgoing(r), size: size})
	return err
}

// Get implements peerstore.Remote.
func (c *Client) Get(ctx context.Context, peer, key string, dst []byte, offset int64) (int, error) {
	if len(dst) == 0 {
		_, err := c.Stat(ctx, peer, key)
		return 0, err
	}
	part := span{offset, offset + int64(len(dst))}
	r, err := c.do(ctx, call{method: http.MethodGet, peer: peer, key: key, part: part, into: dst})
	if err == nil && r.received < len(dst) {
		err = io.EOF
	}
	return r.received, err
}

// Stat implements peerstore.Remote.
func (c *Client) Stat(ctx context.Context, peer, key string) (objstore.Object, error) {
	r, err := c.do(ctx, call{method: http.MethodHead, peer: peer, key: key})
	if err != nil {
		return objstore.Object{}, err
	}
	size, err := strconv.ParseUint(r.header.Get(sizeHeader), 10, 62)
	if err != nil {
		return objstore.Object{}, fmt.Errorf("stat %s: the peer does not say its size: %w", key, err)
	}
	return objstore.Object{Key: key, Size: int64(size)}, nil
}

// Delete implements peerstore.Remote.
func (c *Client) Delete(ctx context.Context, peer, key string) error {
	_, err := c.do(ctx, call{method: http.MethodDelete, peer: peer, key: key})
	return err
}

// StatusError is the error status of a peer.
type StatusError struct {
	Code int
	Text string
}

// Error implements error.
func (e *StatusError) Error() string { return fmt.Sprintf("peer answers %d: %s", e.Code, e.Text) }

// statusErr maps a response's status to an error, or to nil for a success.
func statusErr(r *http.Response) error {
	switch r.StatusCode {
	case http.StatusOK, http.StatusNoContent, http.StatusPartialContent:
		return nil
	case http.StatusRequestedRangeNotSatisfiable:
		return io.EOF
	case http.StatusNotFound:
		return objstore.ErrNotFound
	}
	text, _ := io.ReadAll(io.LimitReader(r.Body, 512))
	return &StatusError{Code: r.StatusCode, Text: strings.TrimSpace(string(text))}
}

func address(peer, key string) string {
	return (&url.URL{Scheme: "http", Host: peer, Path: Root + key}).String()
}

// call is one request.
type call struct {
	method, peer, key string

	body *outgoing // PUT
	size int64
	part span // GET
	into []byte
}

type reply struct {
	header   http.Header
	received int // bytes of call.into, verified
}

// do makes a call and consumes the response. Errors wrap those of objstore, ErrStalled, ErrDigest
// or *StatusError, or come from the connection. io.EOF is not wrapped, as objstore.Store requires.
func (c *Client) do(ctx context.Context, call call) (reply, error) {
	if err := objstore.CheckKey(call.key); err != nil {
		return reply{}, err
	}
	ctx, w := watch(ctx, c.idle)
	defer w.stop()
	r, err := c.exchange(ctx, call, w)
	if err == nil || err == io.EOF {
		return r, err
	}
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return reply{}, fmt.Errorf("%s %s: %w", call.method, call.key, err)
}

func (c *Client) exchange(ctx context.Context, call call, w *watchdog) (reply, error) {
	request, err := call.request(ctx, w)
	if err != nil {
		return reply{}, err
	}
	defer call.body.wait()
	response, err := c.http.Do(request)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	if err := statusErr(response); err != nil {
		return reply{}, err
	}
	n, err := receive(response, call.into, w)
	return reply{header: response.Header, received: n}, err
}

func (call call) request(ctx context.Context, w *watchdog) (*http.Request, error) {
	if call.body == nil {
		r, err := http.NewRequestWithContext(ctx, call.method, address(call.peer, call.key), nil)
		if err == nil && call.into != nil {
			r.Header.Set("Range", call.part.header())
		}
		if err == nil && objstore.IsReread(ctx) {
			r.Header.Set("Cache-Control", "no-cache")
		}
		if err == nil && objstore.IsUnreported(ctx) {
			r.Header.Set(unreportedHeader, "true")
		}
		return r, err
	}
	call.body.watchdog = w
	r, err := http.NewRequestWithContext(ctx, call.method, address(call.peer, call.key), call.body)
	if err != nil {
		return nil, err
	}
	r.Header.Set(sizeHeader, strconv.FormatInt(call.size, 10))
	r.Header.Set("Expect", "100-continue")
	r.Trailer = call.body.trailer
	return r, nil
}

// receive reads a response's body, which may be shorter than dst, and verifies its digest.
func receive(r *http.Response, dst []byte, w *watchdog) (int, error) {
	if dst == nil {
		return 0, nil
	}
	body := incoming{r.Body, w}
	n, err := io.ReadFull(body, dst)
	if err == nil {
		_, err = io.ReadFull(body, make([]byte, 1))
	}
	switch err {
	case nil: // more than was asked for
		return 0, ErrDigest
	case io.EOF, io.ErrUnexpectedEOF: // without the trailer if it broke off
		sum := crc32.Checksum(dst[:n], castagnoli)
		return n, checkDigest(r.Trailer, sum)
	}
	return 0, err
}

// ErrStalled is returned when a call makes no progress for the idle timeout.
var ErrStalled = errors.New("the peer makes no progress")

// watchdog cancels a call that makes no progress.
type watchdog struct {
	timer  *time.Timer
	idle   time.Duration
	cancel context.CancelCauseFunc
}

func watch(ctx context.Context, idle time.Duration) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &watchdog{time.AfterFunc(idle, func() { cancel(ErrStalled) }), idle, cancel}
}

func (w *watchdog) reset() { w.timer.Reset(w.idle) }

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// incoming is the body of a response.
type incoming struct {
	from     io.Reader
	watchdog *watchdog
}

// Read implements io.Reader.
func (i incoming) Read(p []byte) (int, error) {
	i.watchdog.reset()
	return i.from.Read(p)
}

// outgoing is the body of a PUT. It computes the digest for the trailer.
type outgoing struct {
	from     io.Reader
	sum      hash.Hash32
	trailer  http.Header
	watchdog *watchdog
	closed   chan struct{}
}

func newOutgoing(from io.Reader) *outgoing {
	return &outgoing{from: from, sum: newDigest(), trailer: http.Header{digestHeader: nil}, closed: make(chan struct{})}
}

// Read implements io.Reader.
func (o *outgoing) Read(p []byte) (int, error) {
	o.watchdog.reset()
	n, err := o.from.Read(p)
	o.sum.Write(p[:n])
	if err == io.EOF {
		o.trailer.Set(digestHeader, formatDigest(o.sum.Sum32()))
	}
	return n, err
}

// Close implements io.Closer. The transport calls it once.
func (o *outgoing) Close() error {
	close(o.closed)
	return nil
}

// wait blocks until the HTTP transport has closed the body, which may be after it has returned the
// response.
func (o *outgoing) wait() {
	if o != nil {
		<-o.closed
	}
}
