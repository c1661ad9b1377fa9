package stream

import (
	"bytes"
	"slices"

	"ursula/core/stream/message"
)

// A bucket with the setting message_offsets tells readers where each message's append ends. For
// that, the messages of an append are marked, except the last: they end with continuedEnd instead
// of messageEnd. An unmarked message counts as the end of an append, so messages from before the
// setting have an offset too.
//
// The mark is stored with the message, so it follows the bytes into forks, cold objects and
// restores. It is white space, so a page with marks is still a JSON array.
const continuedEnd = " " + messageEnd

// NeedsMarks reports whether an append has several stored messages, and may have a State message.
func NeedsMarks(stored []byte) bool {
	return bytes.IndexByte(stored, '\n') < len(stored)-1 && (bytes.Contains(stored, []byte(`"headers"`)) || bytes.Contains(stored, []byte(`\u00`)))
}

// MarkAppend marks the stored messages in data[from:] as one append if it NeedsMarks, and returns
// the extended data.
func MarkAppend(data []byte, from int) []byte {
	if !NeedsMarks(data[from:]) {
		return data
	}
	end, marks := len(data), int(CountRecords(data[from:]))-1
	data = slices.Grow(data, marks)[:end+marks]
	for ; marks > 0; marks-- { // move the messages to the right, each with the separator before it
		start := bytes.LastIndexByte(data[:end-1], '\n') + 1 - len(messageEnd)
		copy(data[start+marks:], data[start:end])
		data[start+marks-1], end = ' ', start
	}
	return data
}

// CutMessage splits whole stored messages into the first one, without its mark and separator, and
// the rest.
func CutMessage(stored []byte) (first, rest []byte) {
	first, rest, _ = bytes.Cut(stored, []byte{'\n'})
	return trimSeparator(first), rest
}

// trimSeparator removes the mark and the comma from a stored message without its newline.
func trimSeparator(line []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte{','}), []byte{' '})
}

// SeparatorBytes is the length of the longest separator after a stored message.
const SeparatorBytes = len(continuedEnd)

// FirstAppend returns the length of stored JSON up to the first end of an append, or 0 if it has
// none. It ignores ends within the first skip bytes. To tell whether a message is marked, it needs
// the last SeparatorBytes of the message.
func FirstAppend(stored []byte, skip int) int {
	for end := skip; ; {
		n := bytes.IndexByte(stored[end:], '\n')
		if n < 0 {
			return 0
		}
		end += n + 1
		if !bytes.HasSuffix(stored[:end], []byte(continuedEnd)) {
			return end
		}
	}
}

// NextDivergence returns the first position after the given one at which the stream or one of its
// sources was forked, or at which it was restored. Without one, it returns MaxOffset. An append
// ends there even if its last message is marked, because the following bytes are of another append.
// In a fold, the next such position is its end.
func (i *Info) NextDivergence(after uint64) uint64 {
	if i.Folded && after < i.Fold.At {
		return i.Fold.At
	}
	next := uint64(MaxOffset)
	for p := i.History; p != nil && p.To > after; p = p.Before {
		next = p.To
	}
	if i.Base > after { // a fork with legacy offsets has no history
		next = min(next, i.Base)
	}
	return next
}

// AppendWithOffsets appends whole stored messages to dst, without marks. It sets headers.offset of
// each State message to the end of its append. The messages begin at position at. If the last of
// them does not end its append, lastEnd is where that ends; otherwise it may be 0.
func (i *Info) AppendWithOffsets(dst, stored []byte, at, lastEnd uint64) []byte {
	var token [tokenLength]byte
	for len(stored) > 0 {
		divergence := i.NextDivergence(at)
		one := stored[:min(uint64(len(stored)), divergence-at)]
		if n := FirstAppend(one, 0); n > 0 {
			one = one[:n]
		}
		stored, at = stored[len(one):], at+uint64(len(one))
		end := at
		if len(stored) == 0 {
			end = max(at, lastEnd)
		}
		offset := i.At(end).AppendTo(token[:0])
		for len(one) > 0 {
			var m []byte
			m, one = CutMessage(one)
			dst = append(message.AppendWithOffset(dst, m, offset), messageEnd...)
		}
	}
	return dst
}

// SizeWithOffsets returns an upper bound on the bytes that Info.AppendWithOffsets appends.
func SizeWithOffsets(stored []byte) int {
	const member = len(`,"offset":""`) + tokenLength
	return min(len(stored)+member*int(CountRecords(stored)), message.MaxGrowth*len(stored))
}

// WithOffsets is Info.AppendWithOffsets for the data of an event. incarnation is that of the
// stream's new offsets.
func (e *Event) WithOffsets(incarnation uint64) []byte {
	info := Info{ID: incarnation}
	return info.AppendWithOffsets(make([]byte, 0, SizeWithOffsets(e.Data)), e.Data, e.From, 0)
}
