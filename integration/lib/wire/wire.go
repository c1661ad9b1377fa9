// Package wire is a minimal Durable Streams client for tests. It hides no failures, and only a
// Patient retries.
//
// A response with any status is a Reply; an error means that no complete response arrived. Unless
// the error is ErrNotSent, the outcome of the request is unknown. net/http resends a read when its
// connection breaks, so the server may see it twice.
//
// The package imports no product code, so it cannot share and mask the product's bugs.
package wire

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Root is the path under which streams live.
const Root = "/v1/stream/"

// ContentType is the default content type. It is binary, so that SSE uses base64 and returns
// exactly the appended bytes.
const ContentType = "application/octet-stream"

// Start is the offset before the first byte, for requests that do not accept "-1". The conformance
// suite prescribes its value.
const Start = "0000000000000000_0000000000000000"

// Position returns the byte position of an offset, which Ursula encodes before the underscore.
func Position(offset string) (int64, error) {
	digits, _, ok := strings.Cut(offset, "_")
	at, err := strconv.ParseInt(digits, 10, 64)
	if !ok || err != nil {
		return 0, fmt.Errorf("offset %q has no position", offset)
	}
	return at, nil
}

// Field is one request header.
type Field struct{ Name, Value string }

// Closing makes an append, or an empty one, close the stream.
func Closing() Field { return Field{"Stream-Closed", "true"} }

// Type sets the content type instead of ContentType.
func Type(value string) Field { return Field{"Content-Type", value} }

// Producer returns the headers of an idempotent append.
func Producer(id string, epoch, seq int) []Field {
	return []Field{
		{"Producer-Id", id},
		{"Producer-Epoch", strconv.Itoa(epoch)},
		{"Producer-Seq", strconv.Itoa(seq)},
	}
}

// TTL returns the header that gives a new stream a TTL, truncated to seconds.
func TTL(d time.Duration) Field {
	return Field{"Stream-TTL", strconv.FormatInt(int64(d/time.Second), 10)}
}

// ForkOf returns the headers that create a fork of source at offset, plus the sub-offset sub.
func ForkOf(source, offset string, sub int) []Field {
	fields := []Field{{"Stream-Forked-From", Path(source)}, {"Stream-Fork-Offset", offset}}
	if sub > 0 {
		fields = append(fields, Field{"Stream-Fork-Sub-Offset", strconv.Itoa(sub)})
	}
	return fields
}

// Path returns the URL path of a stream or bucket, named as for a Client.
func Path(name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return Root + name
}

// ErrNotSent means that the server has not seen the request.
var ErrNotSent = errors.New("not sent")

// Client speaks to one server. It is safe for concurrent use. Streams are named by their path below
// Root; buckets, and streams in them, by their whole path, which begins with a slash.
type Client struct {
	base string
	http *http.Client
}

// New returns a client with its own connections to the server at base, such as
// "http://127.0.0.1:4437".
func New(base string) *Client {
	return Over(base, &http.Transport{MaxIdleConnsPerHost: 1024, DisableCompression: true})
}

// Over returns a client that uses the given transport, such as one on a simulated network.
func Over(base string, transport http.RoundTripper) *Client {
	return &Client{base: base, http: &http.Client{Transport: transport}}
}

// CloseIdleConnections closes idle connections, such as those to a server that was killed.
func (c *Client) CloseIdleConnections() { c.http.CloseIdleConnections() }

// Create creates a stream, with body as its first bytes.
func (c *Client) Create(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	return c.Do(ctx, http.MethodPut, stream, body, fields...)
}

// Append adds body to a stream.
func (c *Client) Append(ctx context.Context, stream string, body []byte, fields ...Field) (Reply, error) {
	return c.Do(ctx, http.MethodPost, stream, body, fields...)
}

// Delete removes a stream.
func (c *Client) Delete(ctx context.Context, stream string) (Reply, error) {
	return c.Do(ctx, http.MethodDelete, stream, nil)
}

// Head asks for a stream's tail and closure.
func (c *Client) Head(ctx context.Context, stream string) (Reply, error) {
	return c.Do(ctx, http.MethodHead, stream, nil)
}

// Read asks for one page from offset on.
func (c *Client) Read(ctx context.Context, stream, offset string) (Reply, error) {
	return c.Do(ctx, http.MethodGet, stream+"?offset="+offset, nil)
}

// ReadLines is Read with each message of a JSON stream on a line of its own.
func (c *Client) ReadLines(ctx context.Context, stream, offset string) (Reply, error) {
	return c.Do(ctx, http.MethodGet, stream+"?offset="+offset, nil, Field{"Accept", "application/x-ndjson"})
}

// Poll is a long-poll from offset.
func (c *Client) Poll(ctx context.Context, stream, offset string) (Reply, error) {
	return c.Do(ctx, http.MethodGet, stream+"?live=long-poll&offset="+offset, nil)
}

// Do sends any request. The target is a name with an optional query.
func (c *Client) Do(ctx context.Context, method, target string, body []byte, fields ...Field) (Reply, error) {
	response, err := c.send(ctx, method, target, body, fields)
	if err != nil {
		return Reply{}, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return Reply{}, fmt.Errorf("%s %s: read the reply: %w", method, target, err)
	}
	return Reply{Status: response.StatusCode, Header: response.Header, Body: content}, nil
}

func (c *Client) request(ctx context.Context, method, target string, body []byte, fields []Field) (*http.Request, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.base+Path(target), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if method == http.MethodPut || method == http.MethodPost {
		request.Header.Set("Content-Type", ContentType)
	}
	for _, field := range fields {
		request.Header.Set(field.Name, field.Value)
	}
	if observe, ok := ctx.Value(observerKey{}).(func(*http.Request)); ok {
		observe(request)
	}
	return request, nil
}

type observerKey struct{}

// Observe returns a context whose requests are shown to observe before they are sent. It must not
// change them.
func Observe(ctx context.Context, observe func(*http.Request)) context.Context {
	return context.WithValue(ctx, observerKey{}, observe)
}

func (c *Client) send(ctx context.Context, method, target string, body []byte, fields []Field) (*http.Response, error) {
	request, err := c.request(ctx, method, target, body, fields)
	if err != nil {
		return nil, err
	}
	var written atomic.Bool
	response, err := c.http.Do(request.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaders: func() { written.Store(true) },
	})))
	if err != nil && !written.Load() && isDial(err) {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return response, err
}

// isDial reports whether the connection was refused. After a timeout the request may still
// be on its way.
func isDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial" && !errors.Is(err, context.DeadlineExceeded)
}

// Sequence holds the producer fields that make a transaction idempotent.
type Sequence struct {
	ID    string `json:"producer_id"`
	Epoch int    `json:"producer_epoch"`
	Seq   int    `json:"producer_seq"`
}

// operation is one append of a transaction.
type operation struct {
	Stream      string    `json:"stream"`
	ContentType string    `json:"content_type"`
	Payload     []byte    `json:"payload_base64"`
	Producer    *Sequence `json:"producer,omitempty"`
}

// Transact atomically appends body to streams below an affinity key, such as "/bucket/key". by may
// be nil.
func (c *Client) Transact(ctx context.Context, key string, streams []string, body []byte, by *Sequence) (Reply, error) {
	return c.TransactEach(ctx, key, streams, func(string) []byte { return body }, by)
}

// TransactEach is Transact with a body for each stream.
func (c *Client) TransactEach(ctx context.Context, key string, streams []string, body func(stream string) []byte, by *Sequence) (Reply, error) {
	var transaction struct {
		Operations []operation `json:"operations"`
	}
	for _, stream := range streams {
		transaction.Operations = append(transaction.Operations, operation{stream, ContentType, body(stream), by})
	}
	content, err := json.Marshal(transaction)
	if err != nil {
		return Reply{}, err
	}
	return c.Append(ctx, key+"/$transaction", content, Type("application/json"))
}
