// Package streamappend appends input of any size to a stream on any Durable Streams server, for
// `ursula stream append`. It also sends the input of the commands that need a single request.
package streamappend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"ursula/core/base/textfile"
	"ursula/core/client"
)

// MaxBuffered is how much input is read before a request starts, and the default body limit of a
// server.
const MaxBuffered = 32 << 20

// Job appends one input.
type Job struct {
	Options client.AppendOptions // an empty ContentType means the stream's
	// Lines appends each line as it arrives, exactly once. It excludes Options.Seq.
	Lines    bool
	Producer string // makes batches resumable; empty: a random id
	Epoch    uint64 // producer epoch
	Warn     func(format string, args ...any)
	// Appended is called once after success, unless there was nothing to send.
	Appended func(tail client.Offset) error
}

// Run appends the input to a stream.
func (j *Job) Run(ctx context.Context, s *client.Stream, in io.Reader) error {
	err := j.run(ctx, s, in)
	if _, unfinished := errors.AsType[unfinishedLine](err); unfinished && j.Lines {
		return fmt.Errorf("%w; if the JSON is indented over several lines, omit --lines", err)
	}
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w; the rest of the input is dropped, and a request that was in progress may have been stored", err)
	}
	return err
}

func (j *Job) run(ctx context.Context, s *client.Stream, in io.Reader) error {
	if j.Options.ContentType == "" {
		info, err := s.Head(ctx)
		if hasStatus(err, http.StatusForbidden) {
			return errors.Join(err, errors.New("to append without permission to read, pass --content-type"))
		}
		if err != nil {
			return err
		}
		j.Options.ContentType = info.ContentType
	}
	split := lines
	if client.IsJSON(j.Options.ContentType) {
		in, split = textfile.NewReader(in), jsonLines
	}
	if j.Lines {
		return j.appendBatches(ctx, s, split(in))
	}
	return j.appendWhole(ctx, s, in)
}

// appendWhole appends the input in one request if the server takes it, and otherwise in batches.
func (j *Job) appendWhole(ctx context.Context, s *client.Stream, in io.Reader) error {
	head, err := readHead(ctx, in)
	if err != nil {
		return err
	}
	isJSON := client.IsJSON(j.Options.ContentType)
	in = io.MultiReader(bytes.NewReader(head), in)
	switch {
	case len(head) <= MaxBuffered:
		err := j.appendAtOnce(ctx, s, head, isJSON)
		if !hasStatus(err, http.StatusRequestEntityTooLarge) || j.Options.Seq != "" {
			return err
		}
		in = bytes.NewReader(head)
	case j.Options.Seq != "":
		return sendStreamed(head, in, isJSON, j.request(ctx, s))
	case !isJSON || !isJSONLines(head):
		if in, err = j.appendStreamed(ctx, s, in, isJSON); in == nil {
			return err
		}
	}
	j.Warn("the input is too large for one request; appending it in batches")
	if isJSON {
		return j.appendBatches(ctx, s, jsonMessages(head, in))
	}
	return j.appendBatches(ctx, s, lines(in))
}

// appendStreamed sends the input in one request while reading it, because the server's body limit
// may be above the default. If the input has to go in batches instead, it returns all of it.
func (j *Job) appendStreamed(ctx context.Context, s *client.Stream, in io.Reader, isJSON bool) (again io.Reader, err error) {
	input := newRecorder(in)
	body := &attempt{in: input.open()}
	tail, err := s.Append(ctx, body, j.Options)
	if err == nil {
		return nil, j.Appended(tail)
	}
	ended := body.stop()
	_, refused := errors.AsType[*client.Error](err)
	switch {
	case input.broken.Load() || ctx.Err() != nil:
	case hasStatus(err, http.StatusRequestEntityTooLarge), !refused && !ended:
		// A refusal can break the connection before it is read.
		return input.openLast(), nil
	case hasStatus(err, http.StatusBadRequest) && isJSON && ended:
		return nil, sendValues(input.openLast(), err, j.request(ctx, s))
	}
	return nil, err
}

// request returns a Request for a single append, which is not retried.
func (j *Job) request(ctx context.Context, s *client.Stream) Request {
	return func(open func() io.Reader) error { return j.appendBody(ctx, s, open()) }
}

func (j *Job) appendAtOnce(ctx context.Context, s *client.Stream, body []byte, isJSON bool) (err error) {
	if isJSON {
		if body, err = JSONBody(body); err != nil {
			return err
		}
	}
	if len(body) == 0 && !j.Options.Close && j.Options.Seq == "" {
		j.Warn("the input is empty; nothing was appended")
		return nil
	}
	return j.appendBody(ctx, s, bytes.NewReader(body))
}

func (j *Job) appendBody(ctx context.Context, s *client.Stream, body io.Reader) error {
	tail, err := s.Append(ctx, body, j.Options)
	if err != nil {
		return err
	}
	return j.Appended(tail)
}

func (j *Job) appendBatches(ctx context.Context, s *client.Stream, source items) error {
	sender := newSender(s, j.Options.ContentType, j.Producer, j.Epoch, j.Warn)
	err := sender.run(ctx, source)
	tail := sender.tail
	if err == nil && j.Options.Close {
		tail, err = s.Close(ctx)
	}
	if err != nil || tail == "" {
		return err
	}
	return j.Appended(tail)
}

// hasStatus reports whether err is a refusal with this HTTP status.
func hasStatus(err error, status int) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Status == status
}
