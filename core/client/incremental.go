package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
)

// BootstrapAfter is Bootstrap for a reader that has everything before an offset: the document has
// no snapshot, and only the updates after the offset. Release 0.3 refuses it with status 400.
func (s *Stream) BootstrapAfter(ctx context.Context, after Offset) (d Document, err error) {
	r := request{op: "bootstrap", query: url.Values{"after": {string(after)}}}
	err = s.extension("bootstrap", "").fetch(ctx, r, func(h http.Header, body []byte) (err error) {
		if d, err = parseBootstrap(h, body); err != nil {
			return fmt.Errorf("%w: bootstrap: %w", ErrProtocol, err)
		}
		return nil
	})
	return d, err
}

// DeleteIf deletes the stream if its ETag matches. Otherwise the error matches ErrPrecondition. It
// retries after temporary failures, so ErrNotFound and ErrGone may also mean that an earlier
// attempt has succeeded.
func (s *Stream) DeleteIf(ctx context.Context, etag string) error {
	if etag == "" {
		return errors.New("delete: the condition has no ETag")
	}
	return s.withRetries(ctx, func() error {
		_, _, err := s.roundTrip(ctx, request{op: "delete", method: http.MethodDelete, header: http.Header{"If-Match": {etag}}, confirms: noContent})
		return err
	})
}
