package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
)

// Document is what a new reader of a stream needs. To follow it, call Tail at Next.
type Document struct {
	Snapshot *Snapshot // nil if the stream has none
	Updates  [][]byte  // the messages after it; of a stream that is not JSON, the appends
	Next     Offset
	Closed   bool
}

// Bootstrap reads the stream's snapshot and all messages after it in one request, up to
// Options.MaxBatch bytes. If the response breaks off, further requests continue it.
//
// The document of a trimmed stream without a snapshot lacks the first messages. BootstrapChecked
// reports that.
func (s *Stream) Bootstrap(ctx context.Context) (d Document, err error) {
	d, _, err = s.bootstrap(ctx, nil)
	return d, err
}

// BootstrapChecked is Bootstrap, and also reports whether the document is truncated: retention has
// deleted the first messages and no snapshot replaces them, as in a trimmed State stream. To get
// all rows of a compacted State stream, read it from Start.
//
// For a stream that is empty or was migrated from release 0.1, the check may take another request.
func (s *Stream) BootstrapChecked(ctx context.Context) (d Document, truncated bool, err error) {
	d, retained, err := s.bootstrap(ctx, nil)
	if err != nil || d.Snapshot != nil {
		return d, false, err
	}
	if truncated, err = s.isTrimmed(ctx, retained, d.Next); err != nil {
		return Document{}, false, err
	}
	return d, truncated, nil
}

// zeroOffset is the first offset of a stream that was migrated from release 0.1.
const zeroOffset Offset = "0000000000000000_0000000000000000"

// isTrimmed reports whether the stream had data before its earliest retained offset.
func (s *Stream) isTrimmed(ctx context.Context, retained, tail Offset) (bool, error) {
	if retained == "" || retained == zeroOffset {
		return false, nil
	}
	if tail.position() > 0 {
		return retained.position() > 0, nil
	}
	// A migrated stream has the position in the second half of its offsets. Only the server can
	// tell it from an empty one.
	_, err := s.Page(ctx, zeroOffset, 1)
	refused, ok := errors.AsType[*Error](err)
	if ok && (refused.Status == http.StatusGone || refused.Status == http.StatusBadRequest) {
		return refused.Code == "offset-not-retained", nil
	}
	return false, err
}

// position returns the number with which one of Ursula's offsets begins, or 0 if there is none.
func (o Offset) position() (position int64) {
	_, _ = fmt.Sscanf(string(o), "%d", &position)
	return position
}

// BootstrapAfter is Bootstrap for a reader that has everything before an offset: the document has
// no snapshot, and only the updates after the offset.
func (s *Stream) BootstrapAfter(ctx context.Context, after Offset) (d Document, err error) {
	d, _, err = s.bootstrap(ctx, url.Values{"after": {string(after)}})
	return d, err
}

// bootstrap also returns the earliest retained offset at the time at which the document was begun.
func (s *Stream) bootstrap(ctx context.Context, query url.Values) (_ Document, retained Offset, _ error) {
	b := &bootstrapper{stream: s, attempts: s.retries(), query: query}
	for restarts := 0; ; {
		b.resumable = restarts < maxRestarts
		err := b.try(ctx)
		if err == nil {
			return b.document, b.retained, nil
		}
		if b.at != "" && cannotContinue(err) {
			b.discard()
			restarts++
			continue
		}
		if err := b.attempts.failed(ctx, err); err != nil {
			return Document{}, "", err
		}
	}
}

// cannotContinue reports whether err shows that the rest of a partial document is not available,
// for example because the stream was trimmed or replaced after the first response.
func cannotContinue(err error) bool {
	if errors.Is(err, errMoved) {
		return true
	}
	refused, ok := errors.AsType[*Error](err)
	return ok && (refused.Status == http.StatusGone || refused.Status == http.StatusBadRequest)
}

// errMoved means that a response does not have the updates that a cut bootstrap needs, so that the
// bootstrap cannot be continued.
var errMoved = errors.New("bootstrap: the stream has changed")

// bootstrapper reads a bootstrap, and continues it after the complete parts of a cut response.
//
// Invariant: unless at is empty, document has the snapshot and exactly the updates before at.
type bootstrapper struct {
	stream    *Stream
	attempts  retries
	query     url.Values // the caller's
	resumable bool       // a cut response may be continued; false after maxRestarts

	document Document
	at       Offset
	size     int64  // bytes in document
	retained Offset // earliest retained offset in the response that began document
}

// discard forgets the partial document, so that the next try starts from the beginning.
func (b *bootstrapper) discard() {
	b.document = Document{}
	b.at = ""
	b.size = 0
}

// try sends one request for what the document lacks. It returns nil if the document is complete.
func (b *bootstrapper) try(ctx context.Context) error {
	query := b.query
	if b.at != "" {
		query = url.Values{"after": {string(b.at)}}
	}
	req := request{op: "bootstrap", method: http.MethodGet, query: query}
	resp, err := b.stream.extension("bootstrap", "").send(ctx, req)
	if err != nil {
		return err
	}
	if b.at == "" {
		b.retained = Offset(resp.Header.Get(headerRetained))
	}
	body, err := b.stream.body(resp)
	resp.Body.Close()
	if err == nil && resp.ContentLength < 0 && lacksLastBoundary(resp.Header, body) {
		err = cutOff(resp, body, io.ErrUnexpectedEOF)
	}
	got, invalid := parseBootstrap(resp.Header, body)
	if b.at != "" {
		// A server that ignores the parameter "after" sends the document from its beginning.
		isComplete := err == nil && invalid == nil
		if got.Snapshot != nil || isComplete && !got.beginsAt(b.at) {
			return errMoved
		}
	}
	_, isCut := errors.AsType[*cutError](err)
	worthKeeping := got.begun && len(body) >= 2*smallestPiece
	if isCut && b.resumable && worthKeeping {
		if start := startOfUpdates(query, resp.Header, got.Snapshot); start != "" {
			return b.salvage(ctx, got, start, err)
		}
	}
	if err != nil {
		return err
	}
	if invalid != nil {
		return fmt.Errorf("%w: bootstrap: %w", ErrProtocol, invalid)
	}
	b.document.Next, b.document.Closed = got.Next, got.Closed
	return b.add(got.Snapshot, got.Updates...)
}

// startOfUpdates returns the offset at which a response's updates begin, or "" if it is unknown.
func startOfUpdates(query url.Values, h http.Header, snapshot *Snapshot) Offset {
	if after := query.Get("after"); after != "" {
		return Offset(after)
	}
	if snapshot != nil && snapshot.At != "" {
		return snapshot.At
	}
	return Offset(h.Get(headerRetained))
}

// salvage keeps what it can of a response that has broken off with the error cut. got has the
// complete parts, whose updates begin at start. salvage returns nil if it completes the document,
// and cut if the caller must request the rest.
//
// Parts have no offsets, so the response does not say where to continue. In a JSON stream, salvage
// reads all messages as pages instead. In other streams, pages do not show where appends end, so
// salvage keeps the parts, and reads pages only to learn the offset after them.
func (b *bootstrapper) salvage(ctx context.Context, got parsed, start Offset, cut error) error {
	if b.stream.retry.Attempts == 1 {
		return cut
	}
	if got.Snapshot != nil {
		b.attempts.worked()
	}
	b.at = start
	if err := b.add(got.Snapshot); err != nil {
		return err
	}
	if IsJSON(got.contentType) {
		return b.readMessages(ctx, got.Next)
	}
	end, err := b.offsetAfter(ctx, start, bytes.Join(got.Updates, nil))
	if err != nil {
		return err
	}
	b.at = end
	if err := b.add(nil, got.Updates...); err != nil {
		return err
	}
	return cut
}

// offsetAfter reads data again from the offset start, and returns the offset at which data ends. If
// the stream has other bytes there, offsetAfter returns errMoved.
func (b *bootstrapper) offsetAfter(ctx context.Context, start Offset, data []byte) (Offset, error) {
	at := start
	for len(data) > 0 {
		page, err := b.page(ctx, at, int64(len(data)))
		if err != nil {
			return "", err
		}
		if len(page.Data) == 0 || !bytes.HasPrefix(data, page.Data) {
			return "", errMoved
		}
		at = page.Next
		data = data[len(page.Data):]
	}
	return at, nil
}

// readMessages completes the document of a JSON stream, at least up to end.
func (b *bootstrapper) readMessages(ctx context.Context, end Offset) error {
	for {
		page, err := b.page(ctx, b.at, b.stream.pageBytes)
		if err != nil {
			return err
		}
		messages, err := Messages(page.Data)
		for _, m := range messages {
			err = cmp.Or(err, b.add(nil, m))
		}
		b.at = page.Next
		b.document.Next = page.Next
		b.document.Closed = page.Closed
		if err != nil || page.UpToDate || page.Closed || page.Next >= end {
			return err
		}
	}
}

// page is Stream.Page within the attempts of the bootstrap.
func (b *bootstrapper) page(ctx context.Context, from Offset, maxBytes int64) (Batch, error) {
	page, err := b.stream.page(ctx, from, maxBytes)
	if err != nil {
		page, err = b.stream.retryPage(ctx, &b.attempts, from, maxBytes, err)
	}
	if err != nil {
		return page, err
	}
	if page.Snapshot != "" {
		return page, errMoved
	}
	b.attempts.worked()
	return page, nil
}

// add extends the document. The snapshot may be nil.
func (b *bootstrapper) add(snapshot *Snapshot, updates ...[]byte) error {
	if snapshot != nil {
		b.document.Snapshot = snapshot
		b.size += int64(len(snapshot.Data))
	}
	for _, update := range updates {
		b.document.Updates = append(b.document.Updates, update)
		b.size += int64(len(update))
	}
	if b.size > b.stream.maxBatch {
		return fmt.Errorf("%w: a bootstrap holds more than %d bytes", ErrTooLarge, b.stream.maxBatch)
	}
	return nil
}

// parsed is the content of a bootstrap response.
type parsed struct {
	Document
	begun       bool   // the first part, which is the snapshot or empty, is complete
	contentType string // the stream's; empty if no update has begun
}

// beginsAt reports whether the updates of a complete response are those after an offset. Ursula's
// offsets begin with a byte position. That does not count the bytes of JSON messages as they are
// served, but a JSON bootstrap is continued only from its first message.
func (p parsed) beginsAt(at Offset) bool {
	var from, to int64
	if _, err := fmt.Sscanf(string(at), "%d", &from); err == nil {
		to = p.Next.position()
	}
	for _, update := range p.Updates {
		from += int64(len(update))
	}
	return IsJSON(p.contentType) || from == to
}

// parseBootstrap returns the complete parts of a response, also with an error.
func parseBootstrap(h http.Header, body []byte) (parsed, error) {
	p := parsed{Next: nextOffset(h), Closed: isTrue(h, headerClosed)}
	parts := multipart.NewReader(bytes.NewReader(body), boundary(h))
	for {
		part, err := parts.NextRawPart()
		if err == io.EOF && p.begun {
			return p, nil
		}
		if err != nil {
			return p, err
		}
		if p.begun {
			p.contentType = cmp.Or(p.contentType, part.Header.Get(headerContentType))
		}
		data, err := io.ReadAll(part)
		switch at := Offset(h.Get(headerSnapshotOffset)); {
		case err != nil:
			return p, err
		case p.begun:
			p.Updates = append(p.Updates, data)
		case at != Start:
			p.Snapshot = &Snapshot{at, part.Header.Get(headerContentType), data, h.Get(headerSnapshotDigest)}
		}
		p.begun = true
	}
}

func boundary(h http.Header) string {
	_, parameters, _ := mime.ParseMediaType(h.Get(headerContentType))
	return parameters["boundary"]
}

// lacksLastBoundary reports whether a multipart body is truncated. Package multipart takes an end
// inside the header of a part for the end of the body.
func lacksLastBoundary(h http.Header, body []byte) bool {
	return boundary(h) != "" && bytes.LastIndex(body, []byte("--"+boundary(h)+"--")) < 0
}
