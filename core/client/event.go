package client

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
)

// event is one server-sent event. Its data lines are joined with line feeds.
type event struct {
	name string
	data []byte
}

// eventReader parses server-sent events. As the standard specifies, lines end with LF, CR or CRLF,
// and an incomplete final event is dropped. Comments and fields other than event and data are
// skipped.
type eventReader struct {
	in      *bufio.Reader
	limit   int64 // bytes of one event
	afterCR bool  // the last line ended with CR: an LF that follows belongs to it
	line    []byte
	size    int64 // bytes in the complete lines of the current event
}

func newEventReader(r io.Reader, limit int64) *eventReader {
	return &eventReader{in: bufio.NewReader(r), limit: limit}
}

// next returns the next event with data, which the caller owns. It returns io.EOF at the end of the
// response.
func (r *eventReader) next() (event, error) {
	var e event
	r.size = 0
	for {
		line, err := r.readLine()
		if errors.Is(err, errStalled) && e.name == "" && e.data == nil && len(r.line) == 0 {
			return event{}, errIdle
		}
		if err != nil {
			return event{}, err
		}
		r.size += int64(len(line))
		if r.size > r.limit {
			return event{}, fmt.Errorf("%w: an event holds more than %d bytes", ErrTooLarge, r.limit)
		}
		if len(line) == 0 {
			if e.data != nil {
				return e, nil
			}
			e, r.size = event{}, 0
			continue
		}
		e.field(line)
	}
}

// unfinished returns how many bytes of an event had arrived when next failed.
func (r *eventReader) unfinished() int64 { return r.size + int64(len(r.line)) }

// field adds one line to the event.
func (e *event) field(line []byte) {
	name, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	switch string(name) {
	case "event":
		e.name = string(value)
	case "data":
		if e.data == nil {
			e.data = make([]byte, 0, len(value))
		} else {
			e.data = append(e.data, '\n')
		}
		e.data = append(e.data, value...)
	}
}

// readLine returns a line without its terminator, valid until the next call. A CR ends it at once,
// because peeking for an LF could block.
func (r *eventReader) readLine() ([]byte, error) {
	r.line = r.line[:0]
	for {
		b, err := r.in.ReadByte()
		if err != nil {
			return nil, err
		}
		afterCR := r.afterCR
		r.afterCR = b == '\r'
		switch {
		case b == '\n' && afterCR && len(r.line) == 0:
			continue
		case b == '\n' || b == '\r':
			return r.line, nil
		}
		r.line = append(r.line, b)
		if int64(len(r.line)) > r.limit {
			return nil, fmt.Errorf("%w: a line holds more than %d bytes", ErrTooLarge, r.limit)
		}
	}
}
