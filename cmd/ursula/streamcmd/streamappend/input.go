package streamappend

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"unicode/utf8"

	"ursula/core/stream"
)

// maxItem limits a JSON message in memory, and the part of a line of text that is kept in one
// append. Changing it would renumber the lines of interrupted runs.
const maxItem = 32 << 20

// item is a line with its end, or a JSON message.
type item struct {
	data []byte
	line int    // line number, from 1; 0 if the input is not read by line
	long *spool // in place of data, a JSON line of about maxItem or more
}

// items are the parts of an input. An error is the last element.
type items = iter.Seq2[item, error]

// lines splits in after each line feed. A line longer than maxItem becomes several items. A line
// that a read error has cut short is not returned.
func lines(in io.Reader) items {
	return func(yield func(item, error) bool) {
		scanner := bufio.NewScanner(in)
		scanner.Buffer(make([]byte, 64<<10), 2*maxItem)
		searched := 0
		scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			n := len(data)
			if i := bytes.IndexByte(data[searched:min(n, maxItem)], '\n'); i >= 0 {
				n = searched + i + 1
			} else if n > maxItem {
				n = runeStart(data, maxItem)
			} else if n == 0 || !atEOF || scanner.Err() != nil {
				searched = n
				return 0, nil, nil
			}
			searched = 0
			return n, data[:n], nil
		})
		for line := 1; scanner.Scan(); {
			data := bytes.Clone(scanner.Bytes())
			if !yield(item{data: data, line: line}, nil) {
				return
			}
			if data[len(data)-1] == '\n' {
				line++
			}
		}
		if err := scanner.Err(); err != nil {
			yield(item{}, fmt.Errorf("read standard input: %w", err))
		}
	}
}

// pieces cuts an item into parts of at most size bytes, between UTF-8 characters where possible.
func (it item) pieces(size int) (all []item) {
	for len(it.data) > size {
		cut := runeStart(it.data, size)
		all, it.data = append(all, item{data: it.data[:cut], line: it.line}), it.data[cut:]
	}
	return append(all, it)
}

// runeStart moves a cut at data[at] back to the start of a UTF-8 character, if there is one nearby.
func runeStart(data []byte, at int) int {
	for i := at; i > max(0, at-utf8.UTFMax); i-- {
		if utf8.RuneStart(data[i]) {
			return i
		}
	}
	return at
}

// unfinishedLine is the error of a line that begins a JSON value and does not end it.
type unfinishedLine struct{ error }

func (u unfinishedLine) Unwrap() error { return u.error }

// jsonLines returns one message for each line that is not blank.
func jsonLines(in io.Reader) items {
	return func(yield func(item, error) bool) {
		var scratch []byte
		for it, err := range joinLongLines(lines(in)) {
			if it.long != nil {
				if !yield(it, nil) {
					return
				}
				continue
			}
			it.data = bytes.TrimSpace(it.data)
			if err == nil && len(it.data) == 0 {
				continue
			}
			// The server's parser is faster than encoding/json, which has the last word.
			var invalid error
			scratch, invalid = stream.FrameJSON(scratch[:0], it.data, true)
			if err == nil && invalid != nil && !json.Valid(it.data) {
				err = fmt.Errorf("line %d is not one JSON value: %w", it.line, json.Unmarshal(it.data, new(json.RawMessage)))
				if json.NewDecoder(bytes.NewReader(it.data)).Decode(new(json.RawMessage)) == io.ErrUnexpectedEOF {
					err = unfinishedLine{err}
				}
			}
			if !yield(it, err) || err != nil {
				return
			}
		}
	}
}

// joinLongLines turns the pieces of each long JSON line into one item.
func joinLongLines(pieces items) items {
	return func(yield func(item, error) bool) {
		var long *longLine
		for it, err := range pieces {
			if long == nil && len(it.data) > maxItem-utf8.UTFMax {
				long = &longLine{number: it.line}
			}
			if long != nil && err == nil {
				err = long.add(it.data)
				if err == nil && !bytes.HasSuffix(it.data, []byte("\n")) {
					continue
				}
			}
			if long != nil && err == nil {
				it, err = long.end()
				long = nil
			}
			if !yield(it, err) || err != nil {
				return
			}
		}
		if long != nil {
			yield(long.end())
		}
	}
}

// isJSONLines reports whether input that starts with head is JSON Lines: its first line is a
// complete value, and more follows. Indented JSON has empty arrays and objects on one line too, so
// the line after those decides.
func isJSONLines(head []byte) bool {
	first, rest, _ := bytes.Cut(bytes.TrimSpace(head), []byte("\n"))
	if len(rest) == 0 || !json.Valid(first) {
		return false
	}
	for line := range bytes.Lines(head) {
		switch string(bytes.TrimSpace(line)) {
		case "", "[]", "{}":
		case "[", "{":
			return false
		default:
			return true
		}
	}
	return true
}

// jsonValues returns the messages of one JSON value, or of arrays and objects that follow each
// other. As in a request body, the messages of an array are its elements.
func jsonValues(in io.Reader) items {
	return func(yield func(item, error) bool) {
		limited := &limitedReader{R: in}
		// The server accepts and stores what these options allow.
		r := valueReader{decoder: jsontext.NewDecoder(limited, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))}
		for {
			limited.N = maxItem
			message, err := r.next()
			switch {
			case limited.exceeded:
				err = fmt.Errorf("a JSON message must be smaller than %d MiB, "+
					"unless it is the whole input or a line of JSON Lines", maxItem>>20)
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				err = fmt.Errorf("invalid JSON after byte %d: %w", r.decoder.InputOffset(), err)
			}
			if !yield(item{data: message}, err) || err != nil {
				return
			}
		}
	}
}

// limitedReader records a read beyond its limit. Reaching the limit is not enough to show that a
// message is too large, because the decoder reads ahead.
type limitedReader struct {
	io.LimitedReader
	exceeded bool
}

func (r *limitedReader) Read(p []byte) (int, error) {
	if r.N == 0 {
		r.exceeded = true
	}
	return r.LimitedReader.Read(p)
}

// valueReader reads the messages of jsonValues one at a time.
type valueReader struct {
	decoder *jsontext.Decoder
	started bool
}

func (r *valueReader) next() ([]byte, error) {
	d := r.decoder
	for r.atBracket() {
		if _, err := d.ReadToken(); err != nil {
			return nil, err
		}
		r.started = true
	}
	message, err := d.ReadValue()
	if err != nil {
		return nil, err
	}
	message = message.Clone() // the decoder reuses its buffer
	if d.StackDepth() == 0 && message.Kind() != '{' && (r.started || !r.atEnd()) {
		// Without this check, 2030-01-31 would be four numbers.
		return nil, errors.New("the input is neither one value nor JSON Lines")
	}
	r.started = true
	return message, nil
}

// atBracket reports whether an array of messages begins or ends next.
func (r *valueReader) atBracket() bool {
	if r.decoder.StackDepth() == 0 {
		return r.decoder.PeekKind() == '['
	}
	return r.decoder.PeekKind() == ']'
}

// atEnd reports whether only white space is left. Otherwise it consumes a token.
func (r *valueReader) atEnd() bool {
	_, err := r.decoder.ReadToken()
	return err == io.EOF
}

// JSONBody returns a request body with the messages of text, which is empty if there are none. An
// invalid document is returned unchanged, because the server reports the position of the mistake.
func JSONBody(text []byte) ([]byte, error) {
	if json.Valid(text) {
		return text, nil
	}
	var body bytes.Buffer
	err := writeArray(&body, jsonMessages(text, bytes.NewReader(text)))
	switch {
	case err != nil && !isJSONLines(text):
		return text, nil
	case err != nil:
		return nil, err
	case body.Len() == len("[]"):
		return nil, nil
	}
	return body.Bytes(), nil
}

// jsonMessages returns the messages of input that starts with head, in either form.
func jsonMessages(head []byte, in io.Reader) items {
	if isJSONLines(head) {
		return jsonLines(in)
	}
	return jsonValues(in)
}

// ReadUpTo reads at most limit bytes. It returns when ctx ends, although a read of standard input
// cannot be interrupted.
func ReadUpTo(ctx context.Context, in io.Reader, limit int64) ([]byte, error) {
	var data []byte
	done := make(chan error, 1)
	go func() {
		var err error
		data, err = io.ReadAll(io.LimitReader(in, limit))
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, fmt.Errorf("read the input: %w", err)
		}
		return data, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

const (
	// batchBytes limits the input that is read ahead, and thus a batch of several items.
	batchBytes = 2 << 20
	// itemOverhead is the memory that an item takes beside its data.
	itemOverhead = 32
)

// batches groups items. It reads ahead while the caller handles a batch, and never waits for a
// batch to fill: fast input gives large batches, and a line of slow input is returned at once. The
// items before an error are returned before it.
func batches(ctx context.Context, source items) iter.Seq2[[]item, error] {
	return func(yield func([]item, error) bool) {
		q := &queue{}
		q.changed.L = &q.mu
		defer q.stop()
		defer context.AfterFunc(ctx, q.stop)()
		go q.fill(source) // not awaited: a read of standard input cannot be cancelled
		for {
			batch, err := q.take()
			if ctx.Err() != nil {
				batch, err = nil, ctx.Err()
			}
			if len(batch) == 0 && err == nil || !yield(batch, err) || err != nil {
				return
			}
		}
	}
}

// queue holds the items that have been read and not yet taken.
type queue struct {
	mu      sync.Mutex
	changed sync.Cond
	items   []item
	size    int
	stopped bool
	err     error // error from the source
}

func (q *queue) fill(source items) {
	defer q.stop()
	for it, err := range source {
		if !q.put(it, err) {
			return
		}
	}
}

// put waits for free space, and reports whether more items are wanted.
func (q *queue) put(it item, err error) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.size >= batchBytes && !q.stopped {
		q.changed.Wait()
	}
	q.err = err
	if err != nil || q.stopped {
		return false
	}
	q.items, q.size = append(q.items, it), q.size+len(it.data)+itemOverhead
	if it.long != nil {
		q.size += batchBytes
	}
	q.changed.Broadcast()
	return true
}

// take waits for items and returns all of them. After the last one it returns the source's error.
func (q *queue) take() ([]item, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 && !q.stopped {
		q.changed.Wait()
	}
	if len(q.items) == 0 {
		return nil, q.err
	}
	batch := q.items
	q.items, q.size = nil, 0
	q.changed.Broadcast()
	return batch, nil
}

func (q *queue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.changed.Broadcast()
}
