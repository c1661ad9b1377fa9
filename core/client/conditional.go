package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// ETag returns the stream's entity tag, for AppendIf.
func (i Info) ETag() string { return i.Header.Get(headerETag) }

// Condition describes a compare-and-append.
type Condition struct {
	AppendOptions
	ETag string // ETag that the stream must have: from Head, or from the last AppendIf
	// Sequence makes the append safe to repeat. If it is nil, the append is sent once, and an error
	// is as in Append.
	Sequence *Sequence
}

// Outcome describes an append of AppendIf or of a transaction.
type Outcome struct {
	Next Offset `json:"stream_next_offset"`
	// ETag is the stream's ETag after the append. It may be empty for a duplicate, or without a
	// condition.
	ETag string `json:"etag"`
	// Duplicate reports that the server already had the sequence numbers, and stored nothing.
	Duplicate bool `json:"-"`
}

// AppendIf appends body if the stream has not changed. Otherwise the error matches ErrPrecondition.
func (s *Stream) AppendIf(ctx context.Context, body []byte, c Condition) (o Outcome, err error) {
	if c.ETag == "" {
		return o, errors.New("append: the condition has no ETag")
	}
	header := c.header()
	header.Set("If-Match", c.ETag)
	r := request{op: "append", method: http.MethodPost, header: header}
	try := func() error {
		r.body = bytes.NewReader(body)
		h, status, err := s.roundTrip(ctx, r)
		o = Outcome{Next: nextOffset(h), ETag: h.Get(headerETag), Duplicate: c.Sequence != nil && status == http.StatusNoContent && len(body) > 0}
		return err
	}
	if c.Sequence == nil {
		err = try()
		return o, err
	}
	maps.Copy(header, c.Sequence.header(c.ContentType))
	r.confirms = acknowledges
	err = s.withRetries(ctx, try)
	return o, err
}

// MaxBatchAppends is the largest number of appends in AppendBatchIf.
const MaxBatchAppends = 512

// AppendBatchIf makes several appends in one request, if the stream's ETag matches. It retries
// after temporary failures, so ErrPrecondition may also mean that an earlier attempt has succeeded.
// One invalid append fails them all.
func (s *Stream) AppendBatchIf(ctx context.Context, appends [][]byte, contentType, etag string) (o Outcome, err error) {
	if etag == "" {
		return o, errors.New("append: the condition has no ETag")
	}
	var body []byte
	for _, data := range appends {
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(data))), data...)
	}
	r := request{op: "append", method: http.MethodPost, header: http.Header{headerContentType: {contentType}, "If-Match": {etag}}}
	r.document = arrayOf(len(appends))
	var results []struct {
		Next  Offset `json:"stream_next_offset"`
		Error string `json:"error"`
	}
	header, err := s.extension("append-batch", "").doJSONWithHeader(ctx, r, body, &results)
	if err != nil {
		return o, err
	}
	for i, result := range results {
		if result.Error != "" { // a server of 0.10 reports refusals here, with status 200
			return Outcome{}, fmt.Errorf("append %d of the batch: %s", i, result.Error)
		}
		o = Outcome{Next: result.Next, ETag: header.Get(headerETag)}
	}
	return o, nil
}

// Operation is one append of a transaction. The ETag of its Condition is optional, and its Sequence
// must not be a range.
type Operation struct {
	Stream string // the name after the affinity key
	Data   []byte
	Condition
}

// MarshalJSON returns the operation as the server takes it.
func (o Operation) MarshalJSON() ([]byte, error) {
	fields := map[string]any{"stream": o.Stream, "content_type": o.ContentType, "payload_base64": o.Data, "close_after": o.Close}
	if o.Seq != "" {
		fields["stream_seq"] = o.Seq
	}
	if o.ETag != "" {
		fields["if_match"] = o.ETag
	}
	if q := o.Sequence; q != nil && q.First != q.Last {
		return nil, errors.New("a transaction takes no range of sequence numbers")
	} else if q != nil {
		fields["producer"] = map[string]any{"producer_id": q.Producer, "producer_epoch": q.Epoch, "producer_seq": q.Last}
	}
	return json.Marshal(fields)
}

// Transact appends to streams of one affinity key: to all or none. It retries after temporary
// failures only if every operation has a Sequence.
func (b *Bucket) Transact(ctx context.Context, key string, operations ...Operation) ([]Outcome, error) {
	if b.name == BuiltIn {
		return nil, errors.New("transaction: the built-in bucket has no affinity keys")
	}
	body, err := json.Marshal(map[string]any{"operations": operations})
	if err != nil {
		return nil, fmt.Errorf("transaction: %w", err)
	}
	s, err := b.open(b.transactionURL(key, operations))
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(operations, func(o Operation) bool { return o.Sequence == nil }) {
		s.retry.Attempts = 1
	}
	var answers []struct {
		Outcome
		Status int
	}
	r := request{op: "transaction", method: http.MethodPost, header: http.Header{headerContentType: {"application/json"}}}
	r.document = arrayOf(len(operations))
	if err := s.doJSON(ctx, r, body, &answers); err != nil {
		return nil, err
	}
	outcomes := make([]Outcome, len(answers))
	for i, a := range answers {
		outcomes[i] = a.Outcome
		outcomes[i].Duplicate = operations[i].Sequence != nil && a.Status == http.StatusNoContent
	}
	return outcomes, nil
}
