package httpapi

import (
	"fmt"
	"strings"

	"ursula/core/stream"
)

// transactionAppend is one append of a transaction.
type transactionAppend struct {
	Stream      string    `json:"stream"`
	ContentType string    `json:"content_type"`
	Payload     []byte    `json:"payload_base64"`
	Close       bool      `json:"close_after"`
	Seq         *string   `json:"stream_seq"`
	Producer    *producer `json:"producer"`
	Match       *uint64   `json:"record_match"`
	IfMatch     *string   `json:"if_match"`
}

type producer struct {
	ID    string `json:"producer_id"`
	Epoch uint64 `json:"producer_epoch"`
	Seq   uint64 `json:"producer_seq"`
}

// command returns the append without its data. t is the transaction's affinity key.
func (o *transactionAppend) command(t target) (c stream.Command, err error) {
	if strings.Contains(o.Stream, "/") {
		return c, fmt.Errorf("%w: a slash in %.80q", stream.ErrName, o.Stream)
	}
	c = stream.Command{Op: stream.OpAppend, ContentType: o.ContentType, Close: o.Close, Match: o.Match}
	if c.Name, err = bucketedName(t.bucket, []string{t.name.Path(), o.Stream}); err != nil {
		return c, err
	}
	if o.Seq != nil {
		c.Seq = *o.Seq
	}
	if o.Producer != nil {
		c.Producer = stream.Producer(*o.Producer)
	}
	if o.IfMatch != nil {
		tags, err := parseTags([]string{*o.IfMatch})
		if err != nil {
			return c, fmt.Errorf("%w: if_match %v", errTransaction, err)
		}
		c.If = streamCondition(tags)
	}
	return c, o.check()
}

// check applies the limits of the headers that an append would have.
func (o *transactionAppend) check() error {
	switch p := o.Producer; {
	case len(o.Payload) == 0:
		return fmt.Errorf("%w: payload_base64 is missing or empty", errTransaction)
	case !isContentType(o.ContentType):
		return fmt.Errorf("%w: content_type %.60q", errTransaction, o.ContentType)
	case o.Seq != nil && (*o.Seq == "" || len(*o.Seq) > maxStreamSeq):
		return fmt.Errorf("%w: stream_seq has 1 to %d bytes", errTransaction, maxStreamSeq)
	case p != nil && (p.ID == "" || len(p.ID) > maxProducerID):
		return fmt.Errorf("%w: producer_id has 1 to %d bytes", errTransaction, maxProducerID)
	case p != nil && (p.Epoch > maxInteger || p.Seq > maxInteger):
		return fmt.Errorf("%w: producer_epoch and producer_seq are integers from 0 to 2^53-1", errTransaction)
	}
	return nil
}

// store adds the stored form of the payload to dst.
func (o *transactionAppend) store(dst []byte) ([]byte, error) {
	if stream.IsJSON(o.ContentType) {
		return stream.FrameJSON(dst, o.Payload, false)
	}
	return append(dst, o.Payload...), nil
}
