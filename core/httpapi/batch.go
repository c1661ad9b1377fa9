package httpapi

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

const (
	maxFrames     = 512
	maxBatchBytes = 32 << 20
	frameHeader   = 4 // bytes of a frame's length
)

var errTooManyFrames = fmt.Errorf("a batch has at most %d frames", maxFrames)

// appendBatch serves a POST whose body holds many appends. It sends all these appends to the
// stream's Raft group as one command.
func (a *appender) appendBatch(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodPost {
		return notAllowed(w, "POST, OPTIONS")
	}
	grant, err := a.auth.ask(r, access.Append, string(t.name))
	if err != nil {
		return err
	}
	defer grant.End()
	c, err := batchCommand(r.Header, t.name)
	if err != nil {
		return err
	}
	b := a.bodies.newBody(grant.Client)
	b.appends, b.appender = c, a
	if err = b.read(r, min(a.bodies.maxBody, maxBatchBytes)); err != nil {
		b.release(true)
		a.errs.fail(w, r, err, stream.Result{Next: b.tail})
		return nil
	}
	return a.appendFrames(w, r, b, c)
}

func batchCommand(head http.Header, name stream.Name) (*stream.Command, error) {
	condition, err := ifMatch(head)
	if err != nil {
		return nil, err
	}
	identity, err := parseIdentity(head, hIdentityMatch)
	if err != nil {
		return nil, err
	}
	contentType, err := parseContentType(head)
	if err == nil && contentType == "" {
		err = fmt.Errorf("%w: Content-Type is missing", errHeader)
	}
	return &stream.Command{Op: stream.OpAppend, Name: name, ContentType: contentType, If: condition, Identity: identity}, err
}

// appendFrames appends all frames of a batch or none, and releases the body. A frame is one
// append's data, preceded by its length.
func (a *appender) appendFrames(w http.ResponseWriter, r *http.Request, b *body, c *stream.Command) error {
	ends, err := b.unframe(r.Context(), &a.settings, c)
	if err != nil {
		b.release(true)
		return err
	}
	c.Data = b.data
	if len(ends) > 1 && !stream.IsJSON(c.ContentType) {
		c.Ends = ends[:len(ends)-1]
	}
	result, err := a.writer.Append(r.Context(), c)
	if err != nil {
		b.release(false)
		a.errs.fail(w, r, err, result)
		return nil
	}
	results := frameResults(c.Data, ends, &result)
	b.release(true)
	setETag(w.Header(), resultTag(&result))
	setRecords(w.Header(), result.Records)
	setContentType(w.Header(), "application/json")
	return json.NewEncoder(w).Encode(results)
}

// frameResult is the outcome of one append of a batch or a transaction, as the client receives it.
type frameResult struct {
	Status      int     `json:"status"`
	NextOffset  string  `json:"stream_next_offset,omitempty"`
	Closed      bool    `json:"stream_closed,omitempty"`
	RecordStart *uint64 `json:"stream_record_start,omitempty"`
	RecordNext  *uint64 `json:"stream_record_next,omitempty"`
	ETag        string  `json:"etag,omitempty"` // set only for an operation with if_match
}

// unframe converts the body of a batch into the bytes to append. The body is a sequence of frames,
// each a length followed by the data of one append. unframe replaces b.data with that data as the
// stream stores it, and returns where each append ends in it.
func (b *body) unframe(ctx context.Context, settings *configured.Writes, c *stream.Command) (ends []uint64, err error) {
	frames, err := splitFrames(b.data)
	if err == nil {
		err = settings.CheckUpdates(ctx, c, frames...)
	}
	if err != nil {
		return nil, err
	}
	isJSON := stream.IsJSON(c.ContentType)
	data := b.data[:0] // compact in place: without the length prefixes the data is shorter
	if isJSON {
		size := 0
		for _, frame := range frames {
			size += stream.MaxFramedJSON(frame)
		}
		if data, err = b.conversionBuffer(ctx, size, 0); err != nil {
			return nil, err
		}
	}
	ends = make([]uint64, len(frames))
	for i, frame := range frames {
		if from := len(data); !isJSON {
			data = append(data, frame...)
		} else if data, err = stream.FrameJSON(data, frame, false); err != nil {
			return nil, fmt.Errorf("frame %d: %w", i+1, err)
		} else if data, err = settings.Mark(ctx, c.Name, data, from); err != nil {
			return nil, err
		}
		ends[i] = uint64(len(data))
	}
	if isJSON {
		b.replace(ctx, data)
	} else {
		b.data = data
	}
	return ends, nil
}

// splitFrames splits the body of a batch into the data of its appends. In the body, each is
// preceded by its length.
func splitFrames(body []byte) (frames [][]byte, err error) {
	for len(body) > 0 {
		if len(body) < frameHeader {
			return nil, fmt.Errorf("%w: %d bytes follow frame %d", errFrames, len(body), len(frames))
		}
		size := uint64(binary.BigEndian.Uint32(body))
		body = body[frameHeader:]
		if size == 0 || size > uint64(len(body)) {
			return nil, fmt.Errorf("%w: frame %d of %d bytes, and %d follow", errFrames, len(frames)+1, size, len(body))
		}
		frames, body = append(frames, body[:size]), body[size:]
		if len(frames) > maxFrames {
			return nil, errTooManyFrames
		}
	}
	if len(frames) == 0 {
		return nil, fmt.Errorf("%w: there is none", errFrames)
	}
	return frames, nil
}

var errFrames = errors.New("body is not a sequence of frames, each behind its length in four bytes")

// frameResults returns the result of each append of a stored batch. ends says where each ends in
// data.
func frameResults(data []byte, ends []uint64, result *stream.Result) []frameResult {
	results := make([]frameResult, len(ends))
	from, record, first := uint64(0), result.Records.From, result.Next.Position-uint64(len(data))
	for i, end := range ends {
		a := &results[i]
		a.Status = http.StatusNoContent
		a.NextOffset = stream.Offset{Position: first + end, Incarnation: result.Next.Incarnation}.String()
		if result.Records.Counted {
			next := record + stream.CountRecords(data[from:end])
			a.RecordStart, a.RecordNext = new(record), new(next)
			record = next
		}
		from = end
	}
	return results
}
