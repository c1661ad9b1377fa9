package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
)

// AppendOptions adjusts a plain append.
type AppendOptions struct {
	ContentType string // must be the stream's
	Seq         string // Stream-Seq, greater than that of any append before; empty: none
	Close       bool   // close the stream after these bytes
}

func (o AppendOptions) header() http.Header {
	h := http.Header{}
	if o.ContentType != "" {
		h.Set(headerContentType, o.ContentType)
	}
	if o.Seq != "" {
		h.Set(headerSeq, o.Seq)
	}
	if o.Close {
		h.Set(headerClosed, "true")
	}
	return h
}

// Append streams body to the server and returns the new tail. It does not retry. After an error
// that is not an *Error, or has a 5xx status, the bytes may or may not have been stored; use a
// Producer to retry safely.
func (s *Stream) Append(ctx context.Context, body io.Reader, o AppendOptions) (Offset, error) {
	h, _, err := s.roundTrip(ctx, request{
		op: "append", method: http.MethodPost, header: o.header(), body: body,
	})
	return nextOffset(h), err
}

// Producer appends to one stream exactly once and in order, even if connections break: the server
// deduplicates retries by epoch and sequence number. Concurrent calls take turns.
//
// Invariant: seq is the number of appends that the server has acknowledged in this epoch.
type Producer struct {
	stream      *Stream
	id          string
	contentType string
	create      *CreateOptions // nil: a missing stream is not created
	reporting   atomic.Bool    // Retry.OnFailure is running for the call that has the turn
	turn        chan struct{}  // holds a value during Append, and guards the fields below
	epoch, seq  uint64
	unsettled   error // an append whose outcome will never be known; nothing may follow it
	doubt       doubt // refused appends that may have used seq
}

// doubt describes the refused appends that may have used a sequence number all the same.
type doubt struct {
	cause   error             // the last refusal; nil if there is no such append
	body    [sha256.Size]byte // hash of the last one
	several bool              // an earlier one had another body
}

// hasOther reports whether the number may have been used for other data than body.
func (d doubt) hasOther(body []byte) bool {
	return d.cause != nil && (d.several || d.body != sha256.Sum256(body))
}

// Producer returns a producer that starts at sequence number 0. No two producers of a stream may
// share an id and an epoch. A restarted producer that reuses its id must use the next epoch, which
// fences its predecessor (ErrFenced).
func (s *Stream) Producer(id string, epoch uint64, contentType string) *Producer {
	own := *s
	p := &Producer{stream: &own, id: id, epoch: epoch, contentType: contentType, turn: make(chan struct{}, 1)}
	if notify := s.retry.OnFailure; notify != nil {
		own.retry.OnFailure = func(err error) { p.report(notify, err) }
	}
	return p
}

// CreatingProducer is Producer for a stream that may be missing: its first append then creates the
// stream with o, whose ContentType is JSON by default. An existing stream keeps its settings. If
// the stream is deleted later, appends fail with ErrNotFound.
func (s *Stream) CreatingProducer(id string, epoch uint64, o CreateOptions) *Producer {
	o.ContentType = cmp.Or(o.ContentType, JSON)
	p := s.Producer(id, epoch, o.ContentType)
	p.create = &o
	return p
}

// report calls Retry.OnFailure.
func (p *Producer) report(notify func(error), err error) {
	p.reporting.Store(true)
	defer p.reporting.Store(false)
	notify(err)
}

// errInOnFailure is the error of a call that would wait for its own caller.
var errInOnFailure = errors.New("append: nothing was sent, because Retry.OnFailure cannot use the Producer that has failed")

// Append stores body once and returns the tail after it. If retries run out or ctx ends with the
// outcome unknown, this and all later calls fail, because the sequence number may have been used.
//
// A refusal such as ErrClosed leaves the producer usable. It has stored nothing, unless it follows
// a lost response or is a proxy's. Repeating the same body is safe in any case. If the refused body
// was stored after all, a call with another body fails, and so do all later calls.
func (p *Producer) Append(ctx context.Context, body []byte) (tail Offset, err error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if p.create != nil && p.create.Closed {
		return "", errors.New("append: CreatingProducer cannot append to a stream that it creates with CreateOptions.Closed")
	}
	if p.reporting.Load() && calledBy((*Producer).report) {
		return "", errInOnFailure
	}
	// Even a program with one goroutine needs this if its logger appends: see warner.
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if p.unsettled != nil {
		return "", fmt.Errorf("an earlier append is unsettled: %w", p.unsettled)
	}
	tail, err = p.send(ctx, body)
	if p.create == nil || p.seq > 0 || !errors.Is(err, ErrNotFound) {
		return tail, err
	}
	// The PUT carries no data. Other servers, and Ursula behind some relays, would store that
	// without recording the producer, whose next sequence number would then be unknown.
	if _, _, err := p.stream.Create(ctx, *p.create); err != nil && !errors.Is(err, ErrConflict) {
		return "", err
	}
	return p.send(ctx, body)
}

// AppendJSON is Append for a JSON stream. Each value becomes one message, also a slice.
func (p *Producer) AppendJSON(ctx context.Context, values ...any) (tail Offset, err error) {
	if len(values) == 0 || !IsJSON(p.contentType) {
		return "", errors.New("append: AppendJSON needs at least one value, and a producer of the content type JSON")
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(values); err != nil {
		return "", fmt.Errorf("append: %w", err)
	}
	return p.Append(ctx, bytes.TrimSpace(body.Bytes()))
}

// send appends under the next sequence number, and records the outcome. The caller has the turn.
func (p *Producer) send(ctx context.Context, body []byte) (Offset, error) {
	r, full, err := p.stream.appendOnce(ctx, Sequence{Producer: p.id, Epoch: p.epoch, First: p.seq, Last: p.seq}, p.contentType, opener(body))
	refused, ok := errors.AsType[*Error](cmp.Or(full, err))
	switch {
	case err == nil && r.Duplicate && p.doubt.hasOther(body):
		// The stored body may also be this one, repeated by a retry or a proxy, so it is not sent
		// under the next number. The refusal is not wrapped, because it is not this call's.
		p.unsettled = fmt.Errorf("append: the outcome is unknown, because an earlier append with other data may have used "+
			"sequence number %d in spite of its error (%v); read the stream, and go on in the next epoch", p.seq, p.doubt.cause)
		return "", p.unsettled
	case err == nil:
		p.seq, p.doubt = p.seq+1, doubt{}
	case errors.Is(err, errInvalidHeader): // nothing was sent
	case !ok || refused.temporary() || refused.Status == http.StatusSeeOther:
		// A 303 may follow a write.
		p.unsettled = err
	case r.Retried || refused.mayFollowDelivery():
		p.doubt = doubt{cause: err, body: sha256.Sum256(body), several: p.doubt.hasOther(body)}
	}
	return r.Next, err
}

// Sequence identifies an append of an idempotent producer.
type Sequence struct {
	Producer string
	Epoch    uint64
	// First and Last are the sequence numbers that the append takes. They are equal in the
	// protocol. A range is an extension of Ursula, which other servers refuse with status 400.
	First, Last uint64
}

// Receipt describes the outcome of AppendOnce.
type Receipt struct {
	Next      Offset // offset after the producer's newest append
	Duplicate bool   // the server already had these sequence numbers, and stored nothing
	Highest   uint64 // highest sequence number that the server has accepted
	Retried   bool   // an earlier attempt failed, and may have been stored. Also set with an error
}

// AppendOnce appends body unless the server already has its sequence numbers, and retries after
// temporary failures. Unlike a Producer, the caller keeps the numbers, so it can resume an earlier
// run. If the first number is not the next one, the error matches ErrGap.
func (s *Stream) AppendOnce(ctx context.Context, q Sequence, contentType string, body []byte) (r Receipt, err error) {
	return s.AppendOnceFrom(ctx, q, contentType, opener(body))
}

// AppendOnceFrom is AppendOnce with open in place of a body, as for CreateFrom.
func (s *Stream) AppendOnceFrom(
	ctx context.Context, q Sequence, contentType string, open func() io.Reader,
) (r Receipt, err error) {
	r, _, err = s.appendOnce(ctx, q, contentType, open)
	return r, err
}

// appendOnce is AppendOnce. If a full bucket has refused the last attempt, it also returns that
// refusal, which settles the outcome even if err is the context's.
func (s *Stream) appendOnce(
	ctx context.Context, q Sequence, contentType string, open func() io.Reader,
) (r Receipt, full, err error) {
	unknown := false // an attempt may have been stored
	err = s.withRetries(ctx, func() error {
		h, status, err := s.roundTrip(ctx, request{
			op: "append", method: http.MethodPost, header: q.header(contentType), open: open, confirms: acknowledges,
		})
		highest, _ := strconv.ParseUint(h.Get(headerProducerSeq), 10, 64) // 0 if it is absent
		r = Receipt{Next: nextOffset(h), Duplicate: status == http.StatusNoContent, Retried: unknown}
		switch full = nil; {
		case err == nil:
			r.Highest = max(highest, q.Last)
		case isBucketFull(err):
			full = err
		default:
			unknown = true
		}
		return err
	})
	return r, full, err
}

func (q Sequence) header(contentType string) http.Header {
	h := http.Header{
		headerContentType: {contentType},
		headerProducerID:  {q.Producer},
		headerEpoch:       {strconv.FormatUint(q.Epoch, 10)},
	}
	if q.First == q.Last {
		h.Set(headerProducerSeq, strconv.FormatUint(q.Last, 10))
	} else {
		h.Set(headerSeqRange, fmt.Sprintf("%d-%d", q.First, q.Last))
	}
	return h
}
