package client

import (
	"context"
	"errors"
	"net/http"
)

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
