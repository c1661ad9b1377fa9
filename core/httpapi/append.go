package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"ursula/core/stream"
)

// Limits of header values.
const (
	maxProducerID  = 256
	maxStreamSeq   = 256
	maxContentType = 256
)

// append serves POST: append, append and close, or close.
func (h *Handler) append(w http.ResponseWriter, r *http.Request, t target) error {
	c := stream.Command{Op: stream.OpAppend, Name: t.name, Close: wantsClosed(r.Header)}
	if err := appendHeaders(&c, r.Header); err != nil {
		return err
	}
	b := h.newBody(t.client)
	b.appends = &c
	err := b.read(r, h.opts.MaxBody)
	if err == nil {
		err = appendBody(&c, b, r)
	}
	if err != nil {
		b.release(true)
		h.fail(w, r, err, stream.Result{Next: b.tail})
		return nil
	}
	result, err := h.opts.Writer.Append(r.Context(), &c)
	b.release(err == nil)
	if err != nil {
		h.fail(w, r, err, result)
		return nil
	}
	h.alignDuplicate(r.Context(), &c, &result)
	h.appended(w, &c, &result)
	return nil
}

// precheck returns the error of an append that fails whatever its body is, and the tail
// of a closed stream. Appends of producers pass, because a closed stream still confirms
// duplicates. If the stream's state cannot be read in time, the append itself decides.
func (h *Handler) precheck(ctx context.Context, c *stream.Command) (tail stream.Offset, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.opts.BodyWait)
	defer cancel()
	info, err := h.opts.Present.Head(ctx, c.Name)
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone):
		return tail, err
	case err == nil && info.Closed && c.Producer.ID == "" && (c.Identity == "" || c.Identity == h.identityOf(&info)):
		return info.At(info.Tail), stream.ErrClosed
	}
	return tail, nil
}

func appendHeaders(c *stream.Command, head http.Header) (err error) {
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

// appendBody sets data and content type. It ignores the content type of a request that
// only closes.
func appendBody(c *stream.Command, b *body, r *http.Request) error {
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
	if stream.IsJSON(contentType) {
		if err := b.frameJSON(r.Context(), false); err != nil {
			return err
		}
	}
	c.Data = b.data
	return nil
}

// appended responds to a successful append.
func (h *Handler) appended(w http.ResponseWriter, c *stream.Command, result *stream.Result) {
	head := w.Header()
	setOffset(head, result.Next)
	setETag(head, appendedTag(c, *result))
	if result.Closed {
		head[hStreamClosed] = yes
	}
	setRecords(head, result.Records)
	if c.Producer.ID != "" {
		setUint(head, hProducerEpoch, result.Producer.Epoch)
		setUint(head, hProducerSeq, result.Producer.Seq)
	}
	w.WriteHeader(appendStatus(c, result))
}

// appendStatus returns the status of a successful append. With a producer it is 200 for new data
// and 204 for none or a duplicate; without one it is 204.
func appendStatus(c *stream.Command, result *stream.Result) int {
	if c.Producer.ID != "" && len(c.Data) > 0 && !result.Duplicate {
		return http.StatusOK
	}
	return http.StatusNoContent
}

// parseProducer parses the three producer headers, of which a request has all or none.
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

// parseContentType returns the request's content type unchanged, "" without one.
func parseContentType(head http.Header) (string, error) {
	contentType, _ := header(head, "Content-Type")
	if contentType == "" {
		return "", nil
	}
	if !isContentType(contentType) {
		return "", fmt.Errorf("%w: Content-Type %.60q", errHeader, contentType)
	}
	for _, other := range head["Content-Type"][1:] { // clients add their own to the one that the caller has set
		if stream.MediaType(other) != stream.MediaType(contentType) {
			return "", fmt.Errorf("%w: Content-Type is given twice, as %.60q and %.60q", errHeader, contentType, other)
		}
	}
	return contentType, nil
}

func isContentType(text string) bool {
	return len(text) <= maxContentType && isHeaderValue(text) && isMediaType(stream.MediaType(text))
}

// isMediaType reports whether text is two tokens with a slash between them.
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

// isLate reports whether an append was a duplicate, and later appends of its producer followed the
// original. The result then has the offset of the producer's newest append, because a stream stores no other.
func isLate(c *stream.Command, result *stream.Result) bool {
	return result.Duplicate && c.Producer.Seq < result.Producer.Seq
}

// alignDuplicate makes the offset of a late duplicate agree with its record numbers, by looking up where
// its last record ends. If that fails or takes too long, it removes the numbers.
func (h *Handler) alignDuplicate(ctx context.Context, c *stream.Command, result *stream.Result) {
	if !isLate(c, result) || !result.Records.Known() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.opts.BodyWait)
	defer cancel()
	if end, ok := h.endOfRecords(ctx, c.Name, result); ok {
		result.Next = end
	} else {
		result.Records = stream.UnknownRecords()
	}
}

// endOfRecords returns the offset after the records of a result, unless the stream no longer has them.
func (h *Handler) endOfRecords(ctx context.Context, name stream.Name, result *stream.Result) (end stream.Offset, ok bool) {
	if h.opts.Records == nil || ctx.Err() != nil {
		return end, false
	}
	info, err := h.opts.Present.Head(ctx, name)
	if err != nil || info.Check(result.Next) != nil || result.Records.To < info.FirstRecord || result.Records.To > info.Records {
		return end, false
	}
	position, err := h.opts.Records.Seek(ctx, &info, stream.Seek{Number: result.Records.To})
	return info.At(position), err == nil
}

// parseProducerRange parses the producer headers of an append, which may have Producer-Seq-Range
// in place of Producer-Seq. It returns the last sequence number, and how many precede it.
//
// The header replaces Producer-Seq so that a server that does not know it must refuse the append
// (PROTOCOL.md 5.2.1) instead of counting it as one.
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
