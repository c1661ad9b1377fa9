package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// maxOperations bounds the appends of a transaction.
const maxOperations = 64

var errTransaction = errors.New("invalid transaction")

// transaction serves POST to an affinity key: appends to streams below it, all or none.
func (h *Handler) transaction(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodPost {
		return notAllowed(w, "POST, OPTIONS")
	}
	c := stream.Command{Op: stream.OpTransaction, Name: t.name + "/" + partTransaction}
	grant, err := Ask(h.opts.Access, r, access.Append, string(c.Name))
	if err != nil {
		return err
	}
	defer grant.End()
	b := h.newBody()
	if err := h.transactionBody(&c, b, r, t); err != nil {
		b.release(true)
		return err
	}
	result, err := h.opts.Writer.Change(r.Context(), &c)
	if err != nil {
		b.release(false)
		h.fail(w, r, err, result)
		return nil
	}
	answers := make([]frameAnswer, len(result.Parts))
	ctx, cancel := context.WithTimeout(r.Context(), h.opts.BodyWait) // for all duplicates together
	defer cancel()
	for i := range answers {
		h.alignDuplicate(ctx, &c.Appends[i], &result.Parts[i])
		answers[i] = acknowledge(&c.Appends[i], &result.Parts[i])
	}
	b.release(true)
	setContentType(w.Header(), "application/json")
	w.Header()["Cache-Control"] = noStore
	_ = json.NewEncoder(w).Encode(answers) // fails if the client has gone
	return nil
}

func acknowledge(c *stream.Command, result *stream.Result) frameAnswer {
	a := frameAnswer{Status: appendStatus(c, result), NextOffset: result.Next.String(), Closed: result.Closed}
	if result.Records.Known() {
		a.RecordStart, a.RecordNext = &result.Records.From, &result.Records.To
	}
	if c.If != nil {
		a.ETag = appendedTag(c, *result)
	}
	return a
}

// transactionBody reads the appends of a transaction, and asks about each one's stream.
func (h *Handler) transactionBody(c *stream.Command, b *body, r *http.Request, t target) error {
	contentType, err := parseContentType(r.Header)
	if err == nil && !stream.IsJSON(contentType) {
		err = fmt.Errorf("%w: it needs Content-Type: application/json, not %q", errTransaction, contentType)
	}
	if err == nil {
		err = b.read(r, h.opts.MaxBody)
	}
	if err != nil {
		return err
	}
	operations, err := b.operations(r.Context())
	if err != nil {
		return err
	}
	c.Appends, c.Data = make([]stream.Command, len(operations)), h.buffers.Get(len(b.data))
	ends := make([]int, len(operations))
	for i := range operations {
		if c.Appends[i], err = operations[i].command(t); err == nil {
			err = h.allowed(r, access.Append, c.Appends[i].Name)
		}
		if err == nil {
			c.Data, err = operations[i].store(c.Data)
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
	h.buffers.Put(b.data)
	b.data = c.Data
	return nil
}

// operations decodes the body. What it makes of it takes as much memory again, three times at most: it stops after one
// operation too many, because small ones take thirty times as much.
func (b *body) operations(ctx context.Context) (all []transactionAppend, err error) {
	if size := int64(len(b.data)); size > freeBody {
		if err := b.share.raise(ctx, b.share.all+3*size); err != nil {
			return nil, err
		}
	}
	d := json.NewDecoder(bytes.NewReader(b.data))
	d.DisallowUnknownFields() // one may be a condition
	err = expect(d, json.Delim('{'), "operations", json.Delim('['))
	for err == nil && d.More() && len(all) <= maxOperations {
		all = append(all, transactionAppend{})
		err = d.Decode(&all[len(all)-1])
	}
	if n := len(all); err == nil && (n == 0 || n > maxOperations) {
		err = fmt.Errorf("it has 1 to %d operations", maxOperations)
	}
	if err == nil {
		err = expect(d, json.Delim(']'), json.Delim('}'), nil)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %.200v", errTransaction, err)
	}
	return all, nil
}

// expect reads tokens, of which nil is the end of the text.
func expect(d *json.Decoder, tokens ...json.Token) error {
	for _, want := range tokens {
		token, err := d.Token()
		switch {
		case err == io.EOF && want == nil:
			return nil
		case err != nil:
			return err
		case token != want:
			return fmt.Errorf(`%.40v is not expected in {"operations": [...]}`, token)
		}
	}
	return nil
}
