package wire

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
)

// Connector opens raw connections. Pipeline needs it of any transport that is not an
// *http.Transport.
type Connector interface {
	Connect(ctx context.Context, address string) (net.Conn, error)
}

// Post is one append of a pipeline.
type Post struct {
	Body   []byte
	Fields []Field
}

// Pipeline sends appends with one write on a new connection without TLS, and then reads their
// replies. With an error, it returns the replies that have arrived; the outcome of the other
// appends is unknown.
func (c *Client) Pipeline(ctx context.Context, stream string, posts []Post) ([]Reply, error) {
	var requests bytes.Buffer
	for _, post := range posts {
		request, err := c.request(ctx, http.MethodPost, stream, post.Body, post.Fields)
		if err == nil {
			err = request.Write(&requests)
		}
		if err != nil {
			return nil, err
		}
	}
	conn, err := c.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, _ = requests.WriteTo(conn) // after an error, reading fails too
	replies, err := readReplies(bufio.NewReader(conn), len(posts))
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return replies, err
}

func (c *Client) connect(ctx context.Context) (net.Conn, error) {
	address := strings.TrimPrefix(c.base, "http://")
	if connector, ok := c.http.Transport.(Connector); ok {
		return connector.Connect(ctx, address)
	}
	if dial := c.http.Transport.(*http.Transport).DialContext; dial != nil {
		return dial(ctx, "tcp", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func readReplies(in *bufio.Reader, count int) (replies []Reply, _ error) {
	for range count {
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			return replies, err
		}
		body, err := io.ReadAll(response.Body)
		if err != nil {
			return replies, err
		}
		replies = append(replies, Reply{Status: response.StatusCode, Header: response.Header, Body: body})
	}
	return replies, nil
}
