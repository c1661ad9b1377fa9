package streamcmd

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/textfile"
	"ursula/core/client"
)

// maxWhole is how much input is read before a request starts, and the default body limit of a server.
const maxWhole = 32 << 20

// appendFlags say how standard input is appended.
type appendFlags struct {
	options  client.AppendOptions
	lines    bool
	producer string
	epoch    uint64
}

func newAppend(c *connection) *cobra.Command {
	var f appendFlags
	cmd := c.command("append", "Append standard input to a stream",
		func(cmd *cobra.Command, s *client.Stream) error { return f.run(cmd, s) })
	cmd.Long = `Append standard input to a stream, and print the offset after it.

Without --lines, the input is one append, which is sent once. Input above the server's body limit is sent in
batches instead. JSON input is one value or JSON Lines; if it is a single array, its elements are the messages.

With --lines, each line is appended as soon as it arrives, exactly once even if the connection breaks. Lines that arrive
together share a request. In a JSON stream each line is one message, even an array.

With --producer, running the command again on the same input appends only the lines that are missing, and reports how many
it skipped. It stops if the last skipped line differs from the stream. For new input, raise --epoch or use another --producer.

Messages are stored as they are, also a headers.offset that 'ursula stream read' has printed. 'ursula stream copy' removes those.`
	cmd.Example = `  ursula stream read $S/orders | ursula stream append $S/copy --lines
  ursula stream append $S/orders --lines --producer import-2030-01 < orders.jsonl`
	flags := cmd.Flags()
	flags.StringVar(&f.options.ContentType, "content-type", "", "media type; empty: the stream's")
	flags.BoolVar(&f.lines, "lines", false, "append lines as they arrive; in a JSON stream, each line is one message")
	flags.StringVar(&f.producer, "producer", "", "producer `id` that makes --lines resumable; empty: a random id")
	flags.Uint64Var(&f.epoch, "epoch", 0, "epoch of --producer; raise it to use the id for new input")
	flags.BoolVar(&f.options.Close, "close", false, "close the stream after these bytes")
	flags.StringVar(&f.options.Seq, "seq", "", "Stream-Seq value, greater than all earlier ones; the input must fit one request")
	return cmd
}

func (f *appendFlags) run(cmd *cobra.Command, s *client.Stream) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	if f.options.ContentType == "" {
		info, err := s.Head(cmd.Context())
		if hasStatus(err, http.StatusForbidden) {
			return errors.Join(err, errors.New("to append without permission to read, pass --content-type"))
		}
		if err != nil {
			return err
		}
		f.options.ContentType = info.ContentType
	}
	in, split := cmd.InOrStdin(), lines
	if client.IsJSON(f.options.ContentType) {
		in, split = textfile.NewReader(in), jsonLines
	}
	if f.lines {
		return f.appendBatches(cmd, s, split(in))
	}
	return f.appendWhole(cmd, s, in)
}

func (f *appendFlags) check(cmd *cobra.Command) error {
	switch {
	case f.lines && f.options.Seq != "":
		return usage.Errorf("--seq orders one append and cannot go with --lines")
	case !f.lines && f.producer != "":
		usage.NoEffect(cmd, "without --lines: a second run appends the input again", "producer", "epoch")
	case f.producer == "":
		usage.NoEffect(cmd, "without --producer", "epoch")
	}
	return nil
}

// appendWhole appends the input in one request if the server takes it, and otherwise in batches.
func (f *appendFlags) appendWhole(cmd *cobra.Command, s *client.Stream, in io.Reader) error {
	head, err := readAll(cmd.Context(), io.LimitReader(in, maxWhole+1))
	if err != nil {
		return err
	}
	isJSON := client.IsJSON(f.options.ContentType)
	in = io.MultiReader(bytes.NewReader(head), in)
	switch {
	case len(head) <= maxWhole:
		err := f.appendAtOnce(cmd, s, head, isJSON)
		if !hasStatus(err, http.StatusRequestEntityTooLarge) || f.options.Seq != "" {
			return err
		}
		in = bytes.NewReader(head)
	case f.options.Seq != "":
		return f.appendBody(cmd, s, in)
	case !isJSON || !isJSONLines(head):
		if in, err = f.appendStreamed(cmd, s, in, isJSON); in == nil {
			return err
		}
	}
	usage.Warn(cmd, "the input is too large for one request; appending it in batches")
	if isJSON {
		return f.appendBatches(cmd, s, jsonMessages(head, in))
	}
	return f.appendBatches(cmd, s, lines(in))
}

// appendStreamed sends the input in one request while reading it, because the server's body limit
// may be above the default. If the input has to go in batches instead, it returns all of it.
func (f *appendFlags) appendStreamed(cmd *cobra.Command, s *client.Stream, in io.Reader, isJSON bool) (again io.Reader, err error) {
	body := &recorder{in: in}
	tail, err := s.Append(cmd.Context(), body, f.options)
	if err == nil {
		return nil, printOffset(cmd, tail)
	}
	all, ended := body.rewind()
	_, refused := errors.AsType[*client.Error](err)
	switch {
	case all == nil || cmd.Context().Err() != nil:
	case hasStatus(err, http.StatusRequestEntityTooLarge), !refused && !ended: // a refusal can break the connection before it is read
		return all, nil
	case hasStatus(err, http.StatusBadRequest) && isJSON && ended: // it may be several values, as read --raw prints them
		text, err := readAll(cmd.Context(), all)
		if err != nil {
			return nil, err
		}
		return nil, f.appendAtOnce(cmd, s, text, isJSON)
	}
	return nil, err
}

func (f *appendFlags) appendAtOnce(cmd *cobra.Command, s *client.Stream, body []byte, isJSON bool) (err error) {
	if isJSON {
		if body, err = jsonBody(body); err != nil {
			return err
		}
	}
	if len(body) == 0 && !f.options.Close && f.options.Seq == "" {
		usage.Warn(cmd, "the input is empty; nothing was appended")
		return nil
	}
	return f.appendBody(cmd, s, bytes.NewReader(body))
}

func (f *appendFlags) appendBody(cmd *cobra.Command, s *client.Stream, body io.Reader) error {
	tail, err := s.Append(cmd.Context(), body, f.options)
	if err != nil {
		return err
	}
	return printOffset(cmd, tail)
}

func (f *appendFlags) appendBatches(cmd *cobra.Command, s *client.Stream, source items) error {
	warn := func(format string, args ...any) { usage.Warn(cmd, format, args...) }
	sender := newSender(s, f.options.ContentType, f.producer, f.epoch, warn)
	err := sender.run(cmd.Context(), source)
	tail := sender.tail
	if err == nil && f.options.Close {
		tail, err = s.Close(cmd.Context())
	}
	if err != nil || tail == "" {
		return err
	}
	return printOffset(cmd, tail)
}

// hasStatus reports whether err is a refusal with this HTTP status.
func hasStatus(err error, status int) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Status == status
}
