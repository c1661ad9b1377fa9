package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// Limits of header values.
const (
	maxProducerID  = 256
	maxStreamSeq   = 256
	maxContentType = 256
)

// appender serves the requests that append: single appends, batches and transactions.
type appender struct {
	auth     authorizer
	writer   store.Writer
	present  store.Reader
	settings configured.Writes
	bodies   *bodyPool
	waits    *earlyWaits
	locator  *locator
	errs     errorWriter

	leadsOpen func(stream.Name) bool // Options.LeadsOpen
	// lookupWait is the timeout of the optional lookups in precheck and alignDuplicate.
	lookupWait time.Duration
}

// append serves a POST to a stream, which appends data, closes the stream, or does both. The caller
// has already authorized the request.
func (a *appender) append(w http.ResponseWriter, r *http.Request, t target) {
	c := stream.Command{Op: stream.OpAppend, Name: t.name}
	expected, err := expectedOffset(r.Header)
	if err != nil {
		a.errs.fail(w, r, err, stream.Result{})
		return
	}
	b := a.bodies.newBody(t.client)
	toDocument, err := a.prepare(&c, b, r)
	if err != nil {
		b.release(true)
		a.errs.fail(w, r, err, stream.Result{Next: b.tail})
		return
	}
	var answer appendOutcome
	answer.result, answer.err = a.propose(w, r, &c, expected, toDocument)
	if _, isEarly := missingSeq(answer.err); isEarly {
		again := func() (stream.Result, error) { return a.propose(w, r, &c, expected, toDocument) }
		answer = a.waits.settle(proposed{request: r, command: &c, first: answer, propose: again}, b)
	} else if answer.err == nil {
		a.waits.applied(c.Name, &answer.result)
	}
	b.release(answer.err == nil)
	if answer.err == nil {
		a.alignDuplicate(r.Context(), &c, &answer.result)
	}
	a.respond(w, r, &c, &answer)
}

// propose makes one attempt of an append. expected is nil without Stream-Expected-Offset.
func (a *appender) propose(
	w http.ResponseWriter, r *http.Request, c *stream.Command, expected *stream.Offset, toDocument bool,
) (stream.Result, error) {
	write := func(c *stream.Command) (stream.Result, error) {
		if toDocument {
			return a.appendToDocument(w, r, c)
		}
		return a.writer.Append(r.Context(), c)
	}
	if expected == nil {
		return write(c)
	}
	return compareAndAppend(c, *expected, write)
}

// prepare fills in the append command c from the headers and the body of r. It reads the body into
// b, and c.Data then points into b's buffer, so b must not be released while c is in use. Except on
// an event loop, prepare may block until the client has sent the body, or until memory for the body
// is free. If toDocument is true, the command must go through appendToDocument.
func (a *appender) prepare(c *stream.Command, b *body, r *http.Request) (toDocument bool, err error) {
	if err := appendHeaders(c, r.Header); err != nil {
		return false, err
	}
	b.appends, b.appender = c, a
	if err := b.read(r, a.bodies.maxBody); err != nil {
		return false, err
	}
	if err := a.appendBody(c, b, r); err != nil {
		return false, err
	}
	return a.targetsDocument(r, c)
}

// respond writes the response to an append.
func (a *appender) respond(w http.ResponseWriter, r *http.Request, c *stream.Command, answer *appendOutcome) {
	head, result := w.Header(), &answer.result
	if answer.streamGone && r.ProtoMajor == 1 {
		// Requests that are pipelined behind an early append have waited with it. If they were
		// served now, they could enter the next stream of that name.
		head.Set("Connection", "close")
	}
	if answer.err != nil {
		a.errs.fail(w, r, answer.err, *result)
		return
	}
	setOffset(head, result.Next)
	setETag(head, appendedTag(c, *result))
	if result.Closed {
		head[hStreamClosed] = yes
	}
	setRecords(head, result.Records)
	if c.Producer.ID != "" {
		setProducer(head, result.Producer)
	}
	w.WriteHeader(appendStatus(c, result))
}

func setProducer(head http.Header, p stream.Producer) {
	setUint(head, hProducerEpoch, p.Epoch)
	setUint(head, hProducerSeq, p.Seq)
}

// precheck looks up the stream, and returns an error if the append is certain to fail. That saves
// reading a large body in vain. It rejects an append to a missing, deleted or closed stream. For a
// closed stream, it also returns the tail.
//
// Two kinds of append are not rejected as closed. One with a producer id may be a retry of an
// append that is already stored, and such a retry succeeds even on a closed stream. One whose
// Stream-Identity-Match does not match is left to fail later. precheck also returns no error if the
// lookup fails or takes too long.
//
// Only a refusal needs a confirmed lookup, because the state machine decides all other appends.
func (a *appender) precheck(ctx context.Context, c *stream.Command) (tail stream.Offset, err error) {
	if a.leadsOpen(c.Name) {
		return tail, nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.lookupWait)
	defer cancel()
	info, err := a.present.Head(ctx, c.Name)
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone):
		return tail, err
	case err == nil && info.Closed && c.Producer.ID == "" && (c.Identity == "" || c.Identity == info.Identity()):
		return info.At(info.Tail), stream.ErrClosed
	}
	return tail, nil
}

func appendHeaders(c *stream.Command, head http.Header) (err error) {
	c.Close = wantsClosed(head)
	if c.Producer, c.SeqSpan, err = parseProducerRange(head); err != nil {
		return err
	}
	seq, found := header(head, hStreamSeq)
	if found && (seq == "" || len(seq) > maxStreamSeq) {
		return fmt.Errorf("%w: Stream-Seq has 1 to %d bytes", errHeader, maxStreamSeq)
	}
	c.Seq = seq
	if c.Identity, err = parseIdentity(head, hIdentityMatch); err != nil {
		return err
	}
	if c.If, err = ifMatch(head); err != nil {
		return err
	}
	c.Match, err = recordMatch(head)
	return err
}

// appendBody sets the command's data and content type. A request without a body must close the
// stream. Such a request has no data to describe, so its Content-Type is ignored.
func (a *appender) appendBody(c *stream.Command, b *body, r *http.Request) error {
	if len(b.data) == 0 {
		if !c.Close {
			return errEmptyBody
		}
		return nil
	}
	contentType, err := parseContentType(r.Header)
	if err != nil {
		return err
	}
	if contentType == "" {
		return fmt.Errorf("%w: Content-Type is missing", errHeader)
	}
	c.ContentType = contentType
	return b.store(r.Context(), &a.settings, c)
}

// appendStatus returns the status of a successful append: 200 if a producer appended new data, and
// otherwise 204.
func appendStatus(c *stream.Command, result *stream.Result) int {
	if c.Producer.ID != "" && len(c.Data) > 0 && !result.Duplicate {
		return http.StatusOK
	}
	return http.StatusNoContent
}

// parseProducer parses the three producer headers. A request must have all of them or none.
func parseProducer(head http.Header) (p stream.Producer, err error) {
	id, hasID := header(head, hProducerID)
	epoch, hasEpoch := header(head, hProducerEpoch)
	seq, hasSeq := header(head, hProducerSeq)
	if !hasID && !hasEpoch && !hasSeq {
		return p, nil
	}
	if !hasID || !hasEpoch || !hasSeq {
		return p, fmt.Errorf("%w: Producer-Id, Producer-Epoch and Producer-Seq go together", errHeader)
	}
	if id == "" || len(id) > maxProducerID {
		return p, fmt.Errorf("%w: Producer-Id has 1 to %d bytes", errHeader, maxProducerID)
	}
	var ok [2]bool
	p.ID = id
	p.Epoch, ok[0] = parseInteger(epoch, maxInteger)
	p.Seq, ok[1] = parseInteger(seq, maxInteger)
	if !ok[0] || !ok[1] {
		return stream.Producer{}, fmt.Errorf("%w: Producer-Epoch and Producer-Seq are integers from 0 to 2^53-1", errHeader)
	}
	return p, nil
}

// parseContentType validates the request's Content-Type header, and returns its value unchanged. It
// returns "" if the header is absent.
func parseContentType(head http.Header) (string, error) {
	contentType, _ := header(head, "Content-Type")
	if contentType == "" {
		return "", nil
	}
	if !isContentType(contentType) {
		return "", fmt.Errorf("%w: Content-Type %.60q", errHeader, contentType)
	}
	// Some client libraries add their own after the application's header.
	for _, other := range head["Content-Type"][1:] {
		if stream.MediaType(other) != stream.MediaType(contentType) {
			return "", fmt.Errorf("%w: Content-Type is given twice, as %.60q and %.60q", errHeader, contentType, other)
		}
	}
	return contentType, nil
}

func isContentType(text string) bool {
	return len(text) <= maxContentType && isHeaderValue(text) && isMediaType(stream.MediaType(text))
}

// isMediaType reports whether text has the form type/subtype.
func isMediaType(text string) bool {
	slashes := 0
	for i, c := range []byte(text) {
		switch {
		case c == '/' && i > 0 && i < len(text)-1:
			slashes++
		case c <= ' ' || c >= 0x7f || c == '/' || c == '"' || c == ',' || c == '(' || c == ')':
			return false
		}
	}
	return slashes == 1
}

// isLateDuplicate reports whether both of these hold:
//   - the append is a producer's retry of an append that is already stored;
//   - the producer has stored a newer append since then.
//
// A stream remembers only the offset of each producer's newest append. So the result of such a
// retry has the offset of that newer append, and not its own.
func isLateDuplicate(c *stream.Command, result *stream.Result) bool {
	return result.Duplicate && c.Producer.Seq < result.Producer.Seq
}

// alignDuplicate corrects the result for a producer's retry of an append that is not its newest
// (see isLateDuplicate). Such a result is inconsistent: it has the record numbers of the original
// append, but the offset of the producer's newest append. alignDuplicate looks up the offset at
// which the original append ended, and puts that into the result. If the lookup fails or takes too
// long, it removes the record numbers instead.
func (a *appender) alignDuplicate(ctx context.Context, c *stream.Command, result *stream.Result) {
	if !isLateDuplicate(c, result) || !result.Records.Known() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.lookupWait)
	defer cancel()
	if end, ok := a.locator.endOfRecords(ctx, c.Name, result); ok {
		result.Next = end
	} else {
		result.Records = stream.UnknownRecords()
	}
}

// parseProducerRange parses the producer headers of a write, which may have "Producer-Seq-Range:
// FIRST-LAST" in place of Producer-Seq. For a range, it returns LAST in p.Seq, and LAST minus FIRST
// in span.
//
// A client that sends a range must omit Producer-Seq. A server that does not support ranges then
// sees incomplete producer headers, and refuses the append (PROTOCOL.md 5.2.1). If the client sent
// Producer-Seq too, such a server would accept the append, and count the whole range as one
// sequence number.
func parseProducerRange(head http.Header) (p stream.Producer, span uint64, err error) {
	text, found := header(head, hProducerRange)
	if !found {
		p, err = parseProducer(head)
		return p, 0, err
	}
	if _, both := head[hProducerSeq]; both || len(head[hProducerRange]) > 1 {
		return p, 0, fmt.Errorf("%w: Producer-Seq-Range is given once, and replaces Producer-Seq", errHeader)
	}
	from, to, _ := strings.Cut(text, "-")
	first, firstOK := parseInteger(from, maxInteger)
	last, lastOK := parseInteger(to, maxInteger)
	if !firstOK || !lastOK || first > last {
		return p, 0, fmt.Errorf("%w: Producer-Seq-Range is FIRST-LAST with 0 <= FIRST <= LAST < 2^53, not %.40q", errHeader, text)
	}
	single := head.Clone()
	single[hProducerSeq] = []string{to}
	p, err = parseProducer(single)
	return p, last - first, err
}
