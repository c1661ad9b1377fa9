package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// maxOperations bounds the appends of a transaction.
const maxOperations = 64

var errTransaction = errors.New("invalid transaction")

// transaction serves POST /{bucket}/{key}/$transaction, which atomically appends to several streams
// below /{bucket}/{key}/. The segment {key}, the affinity key, keeps them in one Raft group.
func (a *appender) transaction(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodPost {
		return notAllowed(w, "POST, OPTIONS")
	}
	c := stream.Command{Op: stream.OpTransaction, Name: t.name + "/" + partTransaction}
	grant, err := a.auth.ask(r, access.Append, string(c.Name))
	if err != nil {
		return err
	}
	defer grant.End()
	b := a.bodies.newBody(grant.Client)
	if err := a.transactionBody(&c, b, r, t); err != nil {
		b.release(true)
		return err
	}
	result, err := a.writer.Change(r.Context(), &c)
	if err != nil {
		b.release(false)
		a.errs.fail(w, r, err, result)
		return nil
	}
	results := make([]frameResult, len(result.Parts))
	// The timeout is shared by all calls of alignDuplicate below.
	ctx, cancel := context.WithTimeout(r.Context(), a.lookupWait)
	defer cancel()
	for i := range results {
		a.alignDuplicate(ctx, &c.Appends[i], &result.Parts[i])
		results[i] = acknowledge(&c.Appends[i], &result.Parts[i])
	}
	b.release(true)
	setContentType(w.Header(), "application/json")
	w.Header()["Cache-Control"] = noStore
	_ = json.NewEncoder(w).Encode(results) // fails if the client has gone
	return nil
}

func acknowledge(c *stream.Command, result *stream.Result) frameResult {
	a := frameResult{Status: appendStatus(c, result), NextOffset: result.Next.String(), Closed: result.Closed}
	if result.Records.Known() {
		a.RecordStart, a.RecordNext = &result.Records.From, &result.Records.To
	}
	if c.If != nil {
		a.ETag = appendedTag(c, *result)
	}
	return a
}

// transactionBody reads a transaction's request body, and stores its appends in c. For each append,
// it checks that the client may append to that stream.
func (a *appender) transactionBody(c *stream.Command, b *body, r *http.Request, t target) error {
	contentType, err := parseContentType(r.Header)
	if err == nil && !stream.IsJSON(contentType) {
		err = fmt.Errorf("%w: it needs Content-Type: application/json, not %q", errTransaction, contentType)
	}
	if err == nil {
		err = b.read(r, a.bodies.maxBody)
	}
	if err == nil {
		err = b.decodeText(r.Context(), errTransaction)
	}
	if err != nil {
		return err
	}
	operations, err := b.operations(r.Context())
	if err != nil {
		return err
	}
	size := 0
	for i := range operations {
		size += operations[i].maxStored()
	}
	// The decoded payloads are smaller than the body.
	if c.Data, err = b.conversionBuffer(r.Context(), size, len(b.data)); err != nil {
		return err
	}
	c.Appends = make([]stream.Command, len(operations))
	ends := make([]int, len(operations))
	for i := range operations {
		if c.Appends[i], err = operations[i].command(t); err == nil {
			err = a.auth.allowed(r, access.Append, c.Appends[i].Name)
		}
		if err == nil {
			c.Data, err = operations[i].store(r.Context(), &a.settings, &c.Appends[i], c.Data)
		}
		if err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
		ends[i] = len(c.Data)
	}
	start := 0
	for i, end := range ends {
		c.Appends[i].Data, start = c.Data[start:end:end], end
	}
	b.replace(r.Context(), c.Data)
	return nil
}

// operations decodes a transaction's body into its appends. For the decoded form, it reserves
// memory of three times the body's size.
//
// Decoding stops as soon as the number of operations exceeds maxOperations. Otherwise a body with
// very many tiny operations could take about thirty times its size, far more than was reserved.
func (b *body) operations(ctx context.Context) (all []transactionAppend, err error) {
	if size := int64(len(b.data)); size > freeBody {
		if err := b.reserve(ctx, int64(cap(b.data))+3*size, b.pool.converting); err != nil {
			return nil, err
		}
	}
	d := json.NewDecoder(bytes.NewReader(b.data))
	// An unknown field may be a precondition of an append, which must not be ignored.
	d.DisallowUnknownFields()
	err = expect(d, "operations", json.Delim('{'), "operations", json.Delim('['))
	for err == nil && d.More() && len(all) <= maxOperations {
		all = append(all, transactionAppend{})
		err = d.Decode(&all[len(all)-1])
	}
	if n := len(all); err == nil && (n == 0 || n > maxOperations) {
		err = fmt.Errorf("it has 1 to %d operations", maxOperations)
	}
	if err == nil {
		err = expect(d, "operations", json.Delim(']'), json.Delim('}'), nil)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %.200v", errTransaction, err)
	}
	return all, nil
}

// expect reads the given JSON tokens from d, and fails on any other token. A nil token stands for
// the end of the input.
//
// It is meant for documents with a single array, such as {"operations": [...]}. The argument named
// "list" is the key of that array ("operations" in the example). It is used only in the error
// message.
func expect(d *json.Decoder, list string, tokens ...json.Token) error {
	for _, want := range tokens {
		token, err := d.Token()
		switch {
		case err == io.EOF && want == nil:
			return nil
		case err != nil:
			return err
		case token != want:
			return fmt.Errorf(`%.40v is not expected in {%q: [...]}`, token, list)
		}
	}
	return nil
}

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
	Identity    *string   `json:"identity_match"`
}

type producer struct {
	ID    string `json:"producer_id"`
	Epoch uint64 `json:"producer_epoch"`
	Seq   uint64 `json:"producer_seq"`
}

// command converts the operation into an append command that has no data yet. The operation has
// only the last segment of the stream's name. The bucket and the affinity key come from t, the
// transaction's parsed URL.
func (o *transactionAppend) command(t target) (c stream.Command, err error) {
	if strings.Contains(o.Stream, "/") {
		return c, fmt.Errorf("%w: a slash in %.80q", stream.ErrName, o.Stream)
	}
	c = stream.Command{Op: stream.OpAppend, ContentType: o.ContentType, Close: o.Close, Match: o.Match}
	if c.Name, err = t.transactionMember(o.Stream); err != nil {
		return c, err
	}
	if o.Seq != nil {
		c.Seq = *o.Seq
	}
	if o.Producer != nil {
		c.Producer = stream.Producer(*o.Producer)
	}
	if o.Identity != nil {
		c.Identity = *o.Identity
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

// check validates the operation's fields, with the same limits as for the corresponding headers of
// a single append.
func (o *transactionAppend) check() error {
	switch p := o.Producer; {
	case len(o.Payload) == 0:
		return fmt.Errorf("%w: payload_base64 is missing or empty", errTransaction)
	case !isContentType(o.ContentType):
		return fmt.Errorf("%w: content_type %.60q", errTransaction, o.ContentType)
	case o.Seq != nil && (*o.Seq == "" || len(*o.Seq) > maxStreamSeq):
		return fmt.Errorf("%w: stream_seq has 1 to %d bytes", errTransaction, maxStreamSeq)
	case o.Identity != nil && !stream.IsIdentity(*o.Identity):
		return fmt.Errorf("%w: identity_match %s", errTransaction, identityForm)
	case p != nil && (p.ID == "" || len(p.ID) > maxProducerID):
		return fmt.Errorf("%w: producer_id has 1 to %d bytes", errTransaction, maxProducerID)
	case p != nil && (p.Epoch > maxInteger || p.Seq > maxInteger):
		return fmt.Errorf("%w: producer_epoch and producer_seq are integers from 0 to 2^53-1", errTransaction)
	}
	return nil
}

// maxStored returns an upper bound on the bytes that store appends.
func (o *transactionAppend) maxStored() int {
	if stream.IsJSON(o.ContentType) {
		return stream.MaxFramedJSON(o.Payload)
	}
	return len(o.Payload)
}

// store appends the payload of c to dst, converted to the form in which the stream stores it.
func (o *transactionAppend) store(ctx context.Context, settings *configured.Writes, c *stream.Command, dst []byte) ([]byte, error) {
	if !stream.IsJSON(o.ContentType) {
		return append(dst, o.Payload...), settings.CheckUpdates(ctx, c, o.Payload)
	}
	framed, err := stream.FrameJSON(dst, o.Payload, false)
	if err != nil {
		return framed, err
	}
	return settings.Mark(ctx, c.Name, framed, len(dst))
}
