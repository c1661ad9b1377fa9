package streamappend

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"ursula/core/client"
	"ursula/core/client/seek"
	"ursula/core/stream"
)

var (
	errOtherLine = errors.New("the stream has another line")
	errUnread    = errors.New("the stream cannot be compared")
	errNoStart   = errors.New("it is unknown how much of the line the stream has")
)

// lastLine is the line of text that has a producer's highest sequence number. An earlier run may
// have stored only its start, because its input ended there.
//
// The rest takes no sequence number, so that line n keeps number n for every release. Instead the
// stream itself shows how much of the line it has, and the rest is a conditional append.
type lastLine struct {
	stream      *client.Stream
	contentType string
	data        []byte
}

// complete makes sure that the stream has the whole line, given the offset after the producer's
// newest append. It returns the offset after the line, and whether it has appended a part of it.
func (l lastLine) complete(ctx context.Context, end client.Offset) (client.Offset, bool, error) {
	at, err := stream.ParseOffset(string(end))
	if err != nil || at.Position == 0 { // the server is not Ursula
		return end, false, errUnread
	}
	n, err := l.storedBefore(ctx, at)
	if err != nil || n == len(l.data) {
		return end, false, err
	}
	return l.appendRest(ctx, at, l.data[n:])
}

// storedBefore returns how many bytes of the line the stream has before end.
func (l lastLine) storedBefore(ctx context.Context, end stream.Offset) (int, error) {
	from, err := rewind(ctx, l.stream, end, len(l.data))
	if err != nil {
		return 0, errUnread
	}
	before, _, err := l.read(ctx, from, end.Position)
	trimmed := false
	if refused, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, client.ErrGone) {
		first, invalid := stream.ParseOffset(string(refused.Next))
		if invalid == nil && first.Position < end.Position {
			from, trimmed = first, true
			before, _, err = l.read(ctx, from, end.Position)
		}
	}
	if err != nil {
		return 0, errUnread
	}
	// Only a part that begins a line counts: "two" does not end with the start of "other".
	feed := bytes.LastIndexByte(before, '\n')
	start := before[feed+1:]
	if l.mayBeginInside(start) { // the text before the line may lack a line feed
		own, err := l.lastAppend(ctx, end, len(start))
		switch {
		case err != nil:
			return 0, fmt.Errorf("%w: %w", errNoStart, err)
		case own == len(start):
		case bytes.HasSuffix(start, l.data[:own]):
			return own, nil
		default:
			return 0, errOtherLine
		}
	}
	switch {
	case bytes.Equal(before, l.data):
		return len(l.data), nil
	case len(start) > 0 && (feed >= 0 || from.Position == 0) && bytes.HasPrefix(l.data, start):
		return len(start), nil
	case trimmed && bytes.HasSuffix(l.data, before):
		return 0, errUnread
	}
	return 0, errOtherLine
}

// mayBeginInside reports whether the line could begin after the first byte of text, which is not
// longer than the line. It compares only a few bytes at each place, so that it takes linear time.
func (l lastLine) mayBeginInside(text []byte) bool {
	const compared = 64
	for i := 1; i < len(text); i++ {
		if bytes.HasPrefix(l.data, text[i:min(i+compared, len(text))]) {
			return true
		}
	}
	return false
}

// lastAppend returns how many of the size bytes before end belong to the append that ends there.
// A producer never splits a line, so its last line cannot begin before its last append.
func (l lastLine) lastAppend(ctx context.Context, end stream.Offset, size int) (int, error) {
	from, err := rewind(ctx, l.stream, end, size)
	if err != nil {
		return 0, err
	}
	document, err := l.stream.BootstrapAfter(ctx, client.Offset(from.String()))
	if err != nil {
		return 0, err
	}
	for _, part := range document.Updates {
		if size -= len(part); size == 0 && document.Snapshot == nil {
			return len(part), nil
		}
	}
	return 0, fmt.Errorf("the bootstrap shows no append that ends at %s", end)
}

// appendRest appends what the stream lacks of rest, which belongs at the given offset. Other runs
// may have appended some of it, or do so meanwhile.
func (l lastLine) appendRest(ctx context.Context, at stream.Offset, rest []byte) (client.Offset, bool, error) {
	var refusedTag string
	for len(rest) > 0 {
		info, err := l.stream.Head(ctx)
		if err != nil {
			return "", false, err
		}
		tail, err := stream.ParseOffset(string(info.Next))
		if err != nil {
			return "", false, err
		}
		if tail.Position > at.Position {
			found, after, err := l.read(ctx, at, min(tail.Position, at.Position+uint64(len(rest))))
			if err != nil {
				return "", false, err
			}
			if !bytes.HasPrefix(rest, found) {
				return "", false, errOtherLine
			}
			at, rest = after, rest[len(found):]
			continue
		}
		if tail != at {
			return "", false, errOtherLine // the stream has been replaced
		}
		if info.ETag() == "" {
			return "", false, errors.New("the server has no conditional appends")
		}
		outcome, err := l.stream.AppendIf(ctx, rest, client.Condition{
			ContentType: l.contentType,
			ETag:        info.ETag(),
			// A temporary producer makes retries safe.
			Sequence: &client.Sequence{Producer: stream.TemporaryPrefix + rand.Text()},
		})
		if !errors.Is(err, client.ErrPrecondition) || info.ETag() == refusedTag {
			return outcome.Next, err == nil, err
		}
		refusedTag = info.ETag()
	}
	return client.Offset(at.String()), false, nil
}

// read returns the bytes from an offset up to a position, and the offset after them.
func (l lastLine) read(ctx context.Context, from stream.Offset, to uint64) (data []byte, after stream.Offset, err error) {
	for from.Position < to {
		missing := to - from.Position
		page, err := l.stream.Page(ctx, client.Offset(from.String()), int64(missing))
		if err != nil {
			return nil, from, err
		}
		next, err := stream.ParseOffset(string(page.Next))
		size := uint64(len(page.Data))
		if err != nil || size == 0 || next.Position != from.Position+size || page.Snapshot != "" {
			return nil, from, fmt.Errorf("the read at %s did not return the bytes at that offset", from)
		}
		data = append(data, page.Data[:min(size, missing)]...) // a page ends between characters
		from = stream.Offset{Position: min(next.Position, to), Incarnation: next.Incarnation}
	}
	return data, from, nil
}

// rewind returns the offset that is size bytes before end, or that of position 0.
func rewind(ctx context.Context, s *client.Stream, end stream.Offset, size int) (stream.Offset, error) {
	info, err := s.Head(ctx)
	if err != nil {
		return end, err
	}
	return stream.ParseOffset(string(seek.RewindIn(ctx, s, info, client.Offset(end.String()), uint64(size))))
}
