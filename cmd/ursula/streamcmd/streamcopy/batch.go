package streamcopy

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"ursula/core/client"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// batchBytes is the size of a request, unless a single message is larger or the server refuses it.
const batchBytes = 2 << 20

// batcher divides content into requests.
type batcher struct {
	json, text bool
	count      int        // most appends of a request
	limit      int        // most bytes of a request
	boundaries boundaries // where appends have to end
	owned      ownOffsets // the messages that are sent in place of those of the content
	frames     frames
	// joins means that the boundaries of a JSON stream do not matter, because its server adds no
	// offsets.
	joins bool

	// document says that clients read the appends as the parts of a bootstrap, because the source
	// has a snapshot.
	document bool
	tooLarge int // size of the smallest append that the server has refused; 0 if there is none
}

func newBatcher(target head) batcher {
	b := batcher{json: client.IsJSON(target.ContentType), text: strings.HasPrefix(target.mediaType(), "text/"), count: 1, limit: batchBytes}
	b.frames = frames{active: namespace.IsDocument(target.ContentType), scanned: target.first}
	if target.conditional {
		// Several appends have no producer, so only their condition prevents a repeat.
		b.count = client.MaxBatchAppends
	}
	return b
}

// batch is the appends of one request.
type batch struct {
	bodies [][]byte
	size   int // content size
	unit   unit
}

// unit says whether a batch is a single append, message or frame, which limits how it may be split.
type unit int

const (
	noUnit     unit = iota
	oneAppend       // one append of the source
	oneMessage      // one JSON message
	oneFrame
)

// next returns the first request for content at a position, with at most count appends. The last
// append of the content gets a request of its own, which can have a checkpoint.
func (b *batcher) next(position int64, data []byte, count int) (r batch) {
	for _, boundary := range b.boundaries.after(position) {
		end, u := int(boundary-position), noUnit
		if r.size == 0 && boundary != b.boundaries[0] && (b.tooLarge == 0 || end < b.tooLarge) && (!b.json || mayBeMarked(data[:end])) {
			u = oneAppend
		}
		if b.joins || len(r.bodies) == count || end > len(data) || end > b.limit && u == noUnit || end == len(data) && r.size > 0 {
			break
		}
		r = batch{append(r.bodies, b.body(position+int64(r.size), data[r.size:end])), end, u}
	}
	if r.size == 0 {
		r.size, r.unit = b.divide(position, data)
		r.bodies = [][]byte{b.body(position, data[:r.size])}
	}
	if b.json && r.size == bytes.IndexByte(data, '\n')+1 {
		r.unit = oneMessage
	}
	return r
}

// divide returns the size of an append that ends at no boundary.
func (b *batcher) divide(position int64, data []byte) (int, unit) {
	n := min(len(data), b.limit)
	if b.json {
		return max(bytes.LastIndexByte(data[:n], '\n'), bytes.IndexByte(data, '\n')) + 1, noUnit
	}
	if ends := b.frames.ends.after(position); len(ends) > 0 && ends[0] <= position+int64(len(data)) {
		first := int(ends[0] - position)
		if n < len(data) {
			n = b.frames.whole(position, n)
		}
		if n <= first {
			return first, oneFrame
		}
	}
	for back := n; b.text && back < len(data) && back > max(n-utf8.UTFMax, 0); back-- {
		if utf8.RuneStart(data[back]) {
			return back, noUnit
		}
	}
	return n, noUnit
}

// body returns the body of an append of content at a position.
func (b *batcher) body(position int64, data []byte) []byte {
	if !b.json {
		return data
	}
	body, owned := append(make([]byte, 0, len(data)), '['), b.owned.from(position)
	for line := range bytes.Lines(data) {
		m := line[:len(line)-len(messageEnd)]
		if len(owned) > 0 && owned[0].position == position {
			m, owned = owned[0].message, owned[1:]
		}
		body, position = append(append(body, m...), ','), position+int64(len(line))
	}
	body[len(body)-1] = ']'
	return body
}

// stored returns the bytes that Ursula stores for a batch: without the setting message_offsets, and
// with it.
func (b *batcher) stored(r batch) (plain, marked int64) {
	if !b.json {
		return int64(r.size), int64(r.size)
	}
	for _, body := range r.bodies {
		framed, _ := stream.FrameJSON(nil, body, false) // the server refuses invalid JSON too
		plain, marked = plain+int64(len(framed)), marked+int64(len(stream.MarkAppend(framed, 0)))
	}
	return plain, marked
}

// shrink makes the next request smaller than one that the server has refused, if that keeps the
// meaning of the content.
func (b *batcher) shrink(refused batch, refusal error, report *reporter) error {
	switch {
	case refused.unit == oneMessage, refused.size == 1:
		return unsupported.errorf("a message of %s is too large for the destination, and cannot be split: %v", size(int64(refused.size)), refusal)
	case refused.unit == oneAppend && b.document && !b.text && !b.json:
		return unsupported.errorf("an append of %s is too large for the destination, and splitting it would change the parts of the bootstrap: %v",
			size(int64(refused.size)), refusal)
	case refused.unit == oneFrame:
		b.frames = frames{}
	case refused.unit == oneAppend:
		if b.tooLarge == 0 {
			report.warn("an append of %s is too large for the destination, and is split", size(int64(refused.size)))
		}
		b.tooLarge = refused.size
	}
	b.limit = min(b.limit, refused.size/2)
	return nil
}

// size returns the bytes of content for the statistics, in which a JSON message is a line.
func (b *batcher) size(data []byte) int64 {
	if b.json {
		return int64(len(data) - bytes.Count(data, []byte{'\n'}))
	}
	return int64(len(data))
}
