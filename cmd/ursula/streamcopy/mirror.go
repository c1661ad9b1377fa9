package streamcopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"net/http"
	"slices"

	"ursula/core/client"
)

// batchBytes is the size of an append, unless a single JSON message is larger or the server refuses it.
const batchBytes = 2 << 20

// producer is the id of every copy. The epoch of an append is its position, so a server accepts one append there: from
// whichever run or attempt comes first.
const producer = "ursula-stream-copy"

var errDiffers = errors.New("the destination has other data than the source, or the source was trimmed after an earlier run; " +
	"delete the destination to start again")

// content returns the bytes of a page in a form that is the same on every server: JSON messages are compact, and each
// ends with a line feed.
func content(page []byte, isJSON bool) ([]byte, error) {
	if !isJSON {
		return page, nil
	}
	messages, err := client.Messages(page)
	lines := bytes.NewBuffer(make([]byte, 0, len(page)))
	for _, m := range messages {
		err = errors.Join(err, json.Compact(lines, m))
		lines.WriteByte('\n')
	}
	return lines.Bytes(), err
}

// mirror makes a stream hold some content exactly once, whatever part of that it has already. It keeps no state outside
// the stream: what is there is compared instead of appended.
//
// Invariant: the stream up to at is the content that has been written, followed by ahead.
type mirror struct {
	stream      *client.Stream
	contentType string
	json        bool
	limit       int  // bytes of an append
	cuts        cuts // where appends have to end

	position uint64 // bytes of content that have been written
	appended uint64 // those that this process has appended
	at       client.Offset
	ahead    []byte
	etag     string // of the stream if it ends at at; empty if the server has none
	atTail   bool   // it is known to have ended there

	written, read hash.Hash     // of the content, and of the stream up to verified
	verified      client.Offset // as far as the stream has been read back
}

func newMirror(s *client.Stream, contentType string) *mirror {
	return &mirror{
		stream: s, contentType: contentType, json: client.IsJSON(contentType), limit: batchBytes,
		at: client.Start, verified: client.Start, written: sha256.New(), read: sha256.New(),
	}
}

// write adds content, which consists of whole messages.
func (m *mirror) write(ctx context.Context, data []byte) error {
	for refusals := 0; len(data) > 0; {
		if err := m.look(ctx); err != nil {
			return err
		}
		n, err := min(len(data), len(m.ahead)), error(nil)
		if n == 0 {
			n, err = m.append(ctx, data)
		} else if !bytes.Equal(data[:n], m.ahead[:n]) {
			return fmt.Errorf("after %d bytes, %w", m.position, errDiffers)
		} else if m.ahead = m.ahead[n:]; len(m.ahead) == 0 {
			m.ahead = nil // frees the page
		}
		if refusals++; n > 0 {
			refusals = 0
		}
		if err != nil && (!overtaken(err) || refusals > 1) {
			return err
		}
		m.written.Write(data[:n])
		m.position, data = m.position+uint64(n), data[n:]
	}
	return nil
}

var errDuplicate = errors.New("the destination remembers an append at this position, but does not have its data")

// overtaken reports whether the stream has changed: by an attempt whose response was lost, by another run, or by another writer.
func overtaken(err error) bool {
	return errors.Is(err, errDuplicate) || errors.Is(err, client.ErrPrecondition) || errors.Is(err, client.ErrFenced) || errors.Is(err, client.ErrClosed)
}

// look returns when ahead has bytes, or the stream is known to end at at.
func (m *mirror) look(ctx context.Context) error {
	for len(m.ahead) == 0 && !m.atTail {
		page, err := m.stream.Page(ctx, m.at, pageBytes)
		if err == nil {
			m.ahead, err = content(page.Data, m.json)
		}
		if err != nil {
			return err
		}
		if m.at = page.Next; len(m.ahead) > 0 || !page.UpToDate && !page.Closed {
			continue
		}
		info, err := m.stream.Head(ctx)
		if err != nil {
			return err
		}
		m.etag, m.atTail = info.ETag(), info.Next <= m.at
	}
	return nil
}

// append appends the first bytes of data, and returns their number.
func (m *mirror) append(ctx context.Context, data []byte) (int, error) {
	for {
		bodies, n, divisible := m.encode(data)
		outcome, err := m.send(ctx, bodies)
		if refused, ok := errors.AsType[*client.Error](err); ok && refused.Status == http.StatusRequestEntityTooLarge && m.limit > 1 {
			if m.limit = min(m.limit, n) / 2; divisible {
				continue
			}
		}
		if err == nil && outcome.Duplicate {
			err = errDuplicate
		}
		if err != nil {
			m.atTail = false
			return 0, err
		}
		m.at, m.etag, m.appended = outcome.Next, outcome.ETag, m.appended+uint64(n)
		return n, nil
	}
}

func (m *mirror) send(ctx context.Context, bodies [][]byte) (client.Outcome, error) {
	if len(bodies) > 1 {
		return m.stream.AppendBatchIf(ctx, bodies, m.contentType, m.etag)
	}
	body, q := bodies[0], client.Sequence{Producer: producer, Epoch: m.position}
	if m.etag != "" {
		return m.stream.AppendIf(ctx, body, client.Condition{AppendOptions: client.AppendOptions{ContentType: m.contentType}, ETag: m.etag, Sequence: &q})
	}
	receipt, err := m.stream.AppendOnce(ctx, q, m.contentType, body)
	return client.Outcome{Next: receipt.Next, Duplicate: receipt.Duplicate}, err
}

// encode returns the appends of one request, with the first n bytes of data. divisible says that a lower limit would shrink it.
func (m *mirror) encode(data []byte) (bodies [][]byte, n int, divisible bool) {
	count := client.MaxBatchAppends
	if m.etag == "" { // a batch has no producer, so only its condition prevents a repeat
		count = 1
	}
	if bodies, n = m.cuts.split(m.position, data, count, m.limit); n > 0 {
		return bodies, n, len(bodies) > 1 || n > 1 && m.position < m.cuts[0]
	}
	n = min(len(data), max(m.limit, 1))
	if !m.json {
		return [][]byte{data[:n]}, n, n > 1
	}
	first := bytes.IndexByte(data, '\n') + 1
	n = max(bytes.LastIndexByte(data[:n], '\n')+1, first)
	return [][]byte{slices.Concat([]byte{'['}, bytes.ReplaceAll(data[:n-1], []byte{'\n'}, []byte{','}), []byte{']'})}, n, n > first
}

// verify reads back what it has not read before, and fails unless the stream has exactly the content that was written.
func (m *mirror) verify(ctx context.Context) error {
	for page, err := range m.stream.Pages(ctx, m.verified) {
		if err == nil {
			page.Data, err = content(page.Data, m.json)
		}
		if err != nil {
			return fmt.Errorf("verify: %w", err)
		}
		m.read.Write(page.Data)
		m.verified = page.Next
	}
	if !bytes.Equal(m.read.Sum(nil), m.written.Sum(nil)) {
		return fmt.Errorf("verify: %w", errDiffers)
	}
	return nil
}
