package streamappend

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"ursula/core/base/textfile"
)

// Request sends one request, and may retry it. open returns the body from its start.
type Request func(open func() io.Reader) error

// SendWhole sends an input of any size as the body of one request, in bounded memory. Only the
// server limits the size: input beyond MaxBuffered is read while it is sent. If isJSON is set, the
// input is converted as by JSONBody.
func SendWhole(ctx context.Context, in io.Reader, isJSON bool, send Request) error {
	head, err := readHead(ctx, in)
	if err != nil {
		return err
	}
	if len(head) <= MaxBuffered {
		return sendBuffered(head, isJSON, send)
	}
	in = io.MultiReader(bytes.NewReader(head), in)
	if isJSON {
		in = textfile.NewReader(in)
		if head, err = readHead(ctx, in); err != nil {
			return err
		}
		in = io.MultiReader(bytes.NewReader(head), in)
	}
	return sendStreamed(head, in, isJSON, send)
}

// readHead reads one byte more than MaxBuffered, unless the input ends before.
func readHead(ctx context.Context, in io.Reader) ([]byte, error) {
	return ReadUpTo(ctx, in, MaxBuffered+1)
}

func sendBuffered(body []byte, isJSON bool, send Request) (err error) {
	if isJSON {
		if body, err = textfile.Decode(body); err != nil {
			return err
		}
		if body, err = JSONBody(body); err != nil {
			return err
		}
	}
	return send(func() io.Reader { return bytes.NewReader(body) })
}

// sendStreamed sends decoded input that starts with head, while reading it.
func sendStreamed(head []byte, in io.Reader, isJSON bool, send Request) error {
	if isJSON && isJSONLines(head) {
		return sendArray(jsonLines(in), send)
	}
	body := newRecorder(in)
	err := send(body.open)
	if isJSON && hasStatus(err, http.StatusBadRequest) && !body.broken.Load() {
		return sendValues(body.openLast(), err, send)
	}
	return err
}

// sendValues follows the refusal of JSON input, which may be several values, as read --raw prints
// them. If it is not, the refusal is returned, because it has the position of the mistake.
func sendValues(in io.Reader, refusal error, send Request) error {
	err := sendArray(jsonValues(in), send)
	if _, invalid := errors.AsType[invalidInput](err); invalid {
		return refusal
	}
	return err
}

// invalidInput is the error of the source of sendArray.
type invalidInput struct{ error }

func (i invalidInput) Unwrap() error { return i.error }

// sendArray sends messages as one JSON array. An error of the source aborts the request.
func sendArray(messages items, send Request) error {
	array, w := io.Pipe()
	defer array.Close()
	go func() { w.CloseWithError(writeArray(w, messages)) }()
	err := send(newRecorder(array).open)
	if invalid, ok := errors.AsType[invalidInput](err); ok {
		return invalid
	}
	return err
}

func writeArray(to io.Writer, messages items) error {
	w := bufio.NewWriterSize(to, 64<<10) // it keeps the first error, and Write returns that
	w.WriteByte('[')
	separator := ""
	for message, err := range messages {
		if err != nil {
			return invalidInput{err}
		}
		w.WriteString(separator)
		separator = ","
		if message.long != nil {
			_, err = io.Copy(w, message.long.open())
		} else {
			_, err = w.Write(message.data)
		}
		if err != nil {
			return err
		}
	}
	w.WriteByte(']')
	return w.Flush()
}
