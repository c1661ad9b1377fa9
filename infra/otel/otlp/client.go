package otlp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"
)

// Signal is a kind of data, as the names of OpenTelemetry's variables have it.
type Signal string

// The signals that are exported.
const (
	Traces  Signal = "TRACES"
	Metrics Signal = "METRICS"
)

// Secret is a header with a credential. The zero value is none.
type Secret struct {
	Header string
	Read   func(context.Context) ([]byte, error) // returns the value; may be called concurrently
}

// secretAge is how long the value of a secret is used before it is read again.
const secretAge = time.Minute

// Client holds one of the SDK's clients, whose headers are fixed, and replaces it when the secret
// changes. The secret is read only when there is something to send, so a server starts without it.
type Client[T any] struct {
	signal  Signal
	secret  Secret
	open    func(headers map[string]string) (T, error)
	current atomic.Pointer[T]

	value string // the last valid one
	// read is the time of the last read by the wall clock, which goes on while a process is
	// suspended.
	read time.Time
}

// NewClient returns a Client whose SDK clients come from open.
func NewClient[T any](signal Signal, secret Secret, open func(headers map[string]string) (T, error)) (*Client[T], error) {
	first, err := open(envHeaders(signal))
	if err != nil {
		return nil, err
	}
	c := &Client[T]{signal: signal, secret: secret, open: open}
	c.current.Store(&first)
	return c, nil
}

// Current returns the client that is in use. It may be called during Send.
func (c *Client[T]) Current() T { return *c.current.Load() }

// Send calls send with a client that has the last valid secret. The error never contains it. Calls
// must not overlap.
func (c *Client[T]) Send(ctx context.Context, send func(T) error) error {
	unread := c.refresh(ctx)
	if unread != nil && c.value == "" {
		return unread
	}
	if err := send(c.Current()); err != nil {
		return errors.Join(errors.New(without(err.Error(), c.value)), unread)
	}
	return nil
}

func (c *Client[T]) refresh(ctx context.Context) error {
	now := time.Now().Round(0)
	if c.secret.Read == nil || c.value != "" && now.Sub(c.read).Abs() < secretAge {
		return nil
	}
	c.read = now
	text, err := c.secret.Read(ctx)
	value := strings.TrimSpace(string(text))
	switch {
	case err != nil:
		return fmt.Errorf("read the collector's secret: %w", err)
	case value == "" || !httpguts.ValidHeaderFieldValue(value):
		return errors.New("the collector's secret must be one line with the value of a header")
	case value == c.value:
		return nil
	}
	headers := envHeaders(c.signal)
	headers[http.CanonicalHeaderKey(c.secret.Header)] = value
	next, err := c.open(headers)
	if err != nil {
		return err
	}
	c.current.Store(&next)
	c.value = value
	return nil
}

// envHeaders returns the valid headers of OpenTelemetry's variables. The SDK can replace them, but
// not add to them.
func envHeaders(signal Signal) map[string]string {
	headers := map[string]string{}
	own := strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_" + string(signal) + "_HEADERS"))
	for entry := range strings.SplitSeq(cmp.Or(own, os.Getenv("OTEL_EXPORTER_OTLP_HEADERS")), ",") {
		name, value, found := strings.Cut(entry, "=")
		name = strings.TrimSpace(name)
		if value, err := url.PathUnescape(value); found && err == nil && httpguts.ValidHeaderFieldName(name) {
			headers[http.CanonicalHeaderKey(name)] = strings.TrimSpace(value)
		}
	}
	return headers
}
