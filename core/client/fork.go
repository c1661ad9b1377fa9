package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

const (
	headerForkedFrom  = "Stream-Forked-From"
	headerForkOffset  = "Stream-Fork-Offset"
	headerForkSource  = "Stream-Fork-Source"
	headerForkPoint   = "Stream-Fork-Point"
	headerRecordFirst = "Stream-Record-First"
	headerRecordStart = "Stream-Record-Start"
	headerRecordNext  = "Stream-Record-Next"
)

// ForkedFrom returns the URL path of a fork's source and the fork point, as CreateOptions takes
// them. Only Head reports them. They are empty if the stream is not a fork, or if the client may
// not read the source.
func (i Info) ForkedFrom() (source string, at Offset) {
	return i.Header.Get(headerForkSource), Offset(i.Header.Get(headerForkPoint))
}

// Digest returns the SHA-256 of the stream's bytes from start to Next, as "sha-256=:BASE64:". That
// of a fork does not cover what it has inherited. Only Head reports it, and it is empty if there is
// none.
func (i Info) Digest() (digest string, start Offset) {
	return i.Header.Get("Stream-Digest"), Offset(i.Header.Get("Stream-Digest-Start"))
}

// CreateFork is Create for a fork that inherits the messages 0 to record-1 of a JSON stream on the
// same server, so that its next message has the number record. o.ForkAt must be empty. o.ForkOf is
// needed only if the server knows the source by another path than that of its URL, as behind a
// proxy.
//
// It can be repeated, also after the source was deleted or trimmed. If the source is replaced
// during the call, the server refuses the fork, unless record is 0.
func (s *Stream) CreateFork(ctx context.Context, source *Stream, record uint64, o CreateOptions) (info Info, created bool, err error) {
	if o.ForkAt != "" {
		return Info{}, false, errors.New("fork: an offset and a record exclude each other")
	}
	if o.ForkOf == "" && (source.url.Scheme != s.url.Scheme || source.url.Host != s.url.Host) {
		return Info{}, false, errors.New("fork: the source is on another server")
	}
	at, contentType, err := source.offsetBefore(ctx, record)
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrGone) {
		// If the fork exists, it has the source's numbers and offsets, and the server can confirm
		// it.
		if own, ownType, failure := s.offsetBefore(ctx, record); failure == nil {
			at, contentType, err = own, ownType, nil
		}
	}
	if err != nil {
		return Info{}, false, fmt.Errorf("fork at message %d: %w", record, err)
	}
	// Every stream accepts the first offset, so only the type refuses a replacement without
	// numbers.
	o.ForkOf, o.ForkAt, o.ContentType = cmp.Or(o.ForkOf, source.url.EscapedPath()), at, cmp.Or(o.ContentType, contentType)
	info, created, err = s.Create(ctx, o)
	// An offset of release 0.1 names no incarnation, so a replacement takes it for its first.
	if next, failure := strconv.ParseUint(info.Header.Get(headerRecordNext), 10, 64); err == nil && failure == nil && next < record {
		err = fmt.Errorf("fork at message %d: the source was replaced, and the fork has only %d messages; delete it", record, next)
	}
	return info, created, err
}

// offsetBefore returns the offset at which a message begins or will begin, and the stream's content
// type.
func (s *Stream) offsetBefore(ctx context.Context, record uint64) (at Offset, contentType string, err error) {
	info, err := s.Head(ctx)
	if err != nil {
		s.AddReason(ctx, err)
		return "", "", err
	}
	number := strconv.FormatUint(record, 10)
	switch info.Header.Get(headerRecordFirst) {
	case "":
		return "", "", fmt.Errorf("the messages of %s have no numbers: that takes a JSON stream on an Ursula server", s.url.Redacted())
	case number: // there is no earlier message to read
		return Offset(info.Header.Get(headerRetained)), info.ContentType, nil
	}
	var next string
	query := url.Values{"record": {strconv.FormatUint(max(record, 1)-1, 10)}, "max_records": {"1"}}
	err = s.fetch(ctx, request{op: "read", query: query}, func(h http.Header, _ []byte) error {
		at, next = nextOffset(h), h.Get(headerRecordNext)
		return nil
	})
	if err == nil && next != number {
		err = fmt.Errorf("%s has only %s messages", s.url.Redacted(), next)
	}
	return at, info.ContentType, err
}
