package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"
)

// Info is a stream's metadata.
type Info struct {
	ContentType string
	Next        Offset // tail: where the next byte will be
	Closed      bool
	TTL         string // seconds; empty if unset
	ExpiresAt   string // RFC 3339; empty if unset
	// Identity distinguishes streams that have had the same name. It is empty if the server shows
	// none.
	Identity string
	Header   http.Header // all response headers
}

func infoOf(h http.Header) Info {
	return Info{
		ContentType: h.Get(headerContentType),
		Next:        nextOffset(h),
		Closed:      isTrue(h, headerClosed),
		TTL:         h.Get(headerTTL),
		ExpiresAt:   h.Get(headerExpiresAt),
		Identity:    h.Get(headerIdentity),
		Header:      h,
	}
}

// CreateOptions describes a new stream. Its zero value is an empty, open stream that
// never expires.
type CreateOptions struct {
	ContentType string        // empty: the server's choice
	TTL         time.Duration // whole seconds; 0: none
	ExpiresAt   time.Time     // zero: never; not together with TTL
	Closed      bool          // Body is all that the stream will ever hold
	Body        []byte        // first bytes

	ForkOf string // URL path of the stream that this one is a fork of; empty: none
	ForkAt Offset // where the fork diverges; empty: at the source's tail

	// Identity is the new stream's identity. If it is empty, the server chooses one. A server that
	// does not support identities ignores it, so check Info.Identity.
	Identity string
}

func (o CreateOptions) header() http.Header {
	h := http.Header{}
	if o.ContentType != "" {
		h.Set(headerContentType, o.ContentType)
	}
	if o.TTL > 0 {
		h.Set(headerTTL, strconv.FormatInt(int64(o.TTL/time.Second), 10))
	}
	if !o.ExpiresAt.IsZero() {
		h.Set(headerExpiresAt, o.ExpiresAt.UTC().Format(time.RFC3339Nano))
	}
	if o.Closed {
		h.Set(headerClosed, "true")
	}
	if o.Identity != "" {
		h.Set(headerIdentity, o.Identity)
	}
	if o.ForkOf != "" {
		h.Set(headerForkedFrom, o.ForkOf)
	}
	if o.ForkAt != "" {
		h.Set(headerForkOffset, string(o.ForkAt))
	}
	return h
}

// Create creates the stream, and reports whether it is new. An existing stream is a success if it
// has the same settings, and ErrConflict otherwise. After a retry, created may be false although
// this call created the stream.
func (s *Stream) Create(ctx context.Context, o CreateOptions) (info Info, created bool, err error) {
	return s.CreateFrom(ctx, o, opener(o.Body))
}

// CreateFrom is Create with initial data that need not fit in memory, in place of o.Body. Each
// attempt calls open for a new reader of all the data. An error of a reader is not retried.
func (s *Stream) CreateFrom(
	ctx context.Context, o CreateOptions, open func() io.Reader,
) (info Info, created bool, err error) {
	err = s.withRetries(ctx, func() error {
		h, status, err := s.roundTrip(ctx, request{
			op: "create", method: http.MethodPut, header: o.header(), open: open,
		})
		info, created = infoOf(h), status == http.StatusCreated
		return err
	})
	return info, created, err
}

// Head asks for the stream's tail and settings.
func (s *Stream) Head(ctx context.Context) (info Info, err error) {
	err = s.withRetries(ctx, func() error {
		h, _, err := s.roundTrip(ctx, request{op: "head", method: http.MethodHead})
		info = infoOf(h)
		return err
	})
	return info, err
}

// Close closes the stream to appends and returns its final offset. It is idempotent.
func (s *Stream) Close(ctx context.Context) (final Offset, err error) {
	err = s.withRetries(ctx, func() error {
		h, _, err := s.roundTrip(ctx, request{
			op: "close", method: http.MethodPost, header: http.Header{headerClosed: {"true"}},
		})
		final = nextOffset(h)
		return err
	})
	return final, err
}

// Delete deletes the stream. It does not retry: after a lost connection the stream may or may not
// exist.
func (s *Stream) Delete(ctx context.Context) error {
	_, _, err := s.roundTrip(ctx, request{op: "delete", method: http.MethodDelete, confirms: noContent})
	return err
}

// DeleteIfExists deletes the stream, and reports whether it existed. Unlike Delete, it retries. If
// the client may read the stream, no attempt deletes a later stream of the same name.
func (s *Stream) DeleteIfExists(ctx context.Context) (existed bool, err error) {
	return s.deleteIfExists(ctx, noIdentity)
}

// noIdentity matches no stream, so a DELETE with it only shows whether there is one.
const noIdentity = "__ds-no-stream"

// deleteIfExists matches the identity that HEAD shows, or ifMissing if HEAD shows no stream.
func (s *Stream) deleteIfExists(ctx context.Context, ifMissing string) (existed bool, err error) {
	info, err := s.Head(ctx)
	if refused, ok := errors.AsType[*Error](err); err != nil && (!ok || refused.temporary()) {
		return false, err
	}
	// Deleting needs no permission to read, so the DELETE also follows a refusal.
	wasMissing := errors.Is(err, ErrNotFound) || errors.Is(err, ErrGone)
	if wasMissing {
		info.Identity = ifMissing
	}
	r := request{op: "delete", method: http.MethodDelete, confirms: noContent}
	if info.Identity != "" {
		r.header = http.Header{"Stream-Identity-Match": {info.Identity}}
	}
	retried, other := false, false
	err = s.withRetries(ctx, func() error {
		_, _, err := s.roundTrip(ctx, r)
		if refused, ok := errors.AsType[*Error](err); ok && isMissing(refused) {
			existed, other = retried && !wasMissing, refused.Code == "identity-mismatch"
			return nil
		}
		existed, retried = err == nil, true
		return err
	})
	if other && wasMissing && ifMissing != "" { // the stream is hidden from HEAD, or new
		return s.deleteIfExists(ctx, "")
	}
	return existed, err
}

// isMissing reports whether the server, not a proxy, says that the stream in question is missing.
func isMissing(refused *Error) bool {
	return refused.Code == "stream-not-found" || refused.Code == "stream-gone" || refused.Code == "identity-mismatch"
}
