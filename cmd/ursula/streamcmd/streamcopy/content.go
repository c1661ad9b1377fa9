package streamcopy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"ursula/core/client"
	"ursula/core/stream/message"
)

// pageBytes is the size of the pages that Ursula is asked for. Other servers choose theirs.
const pageBytes = 4 << 20

// messageEnd follows each JSON message in the content.
const messageEnd = ",\n"

// content is a page in a form that is the same on every server, whatever the settings of its
// bucket: Data has each JSON message without white space and without headers.offset, followed by
// messageEnd.
type content struct {
	client.Batch
	served int            // length of Data with the offsets that were served
	states []stateMessage // State messages, in order
	added  bool           // the server has set the offsets. Otherwise they are their writer's
}

// stateMessage is a State message in a content.
type stateMessage struct {
	start, end int    // byte range in Data
	offset     []byte // headers.offset as JSON; nil without one
	original   []byte // the message with that offset
}

// isLast reports whether the page reaches the stream's tail.
func (c *content) isLast() bool { return c.UpToDate || c.Closed }

func (h head) read(ctx context.Context, at client.Offset, maxBytes int64) (content, error) {
	page, err := h.of.readWritten(ctx, at, maxBytes)
	c := content{Batch: page, served: len(page.Data)}
	if err != nil || !client.IsJSON(h.ContentType) {
		return c, err
	}
	messages, err := client.Messages(page.Data)
	c.Data, c.served = make([]byte, 0, len(page.Data)), 0
	var compact bytes.Buffer
	for _, m := range messages {
		compact.Reset()
		err = errors.Join(err, json.Compact(&compact, m))
		c.add(append(m[:0], compact.Bytes()...))
	}
	c.added = page.Offsets || !h.ursula && c.showsEnds(at)
	return c, err
}

// readWritten reads a page that has only what was appended.
func (e *endpoint) readWritten(ctx context.Context, at client.Offset, maxBytes int64) (client.Batch, error) {
	page, err := e.Page(ctx, at, maxBytes)
	if err == nil && page.Snapshot != "" {
		return client.Batch{}, fmt.Errorf("read %s: %w: a snapshot replaces the data at offset %s", e.URL(), client.ErrGone, at)
	}
	return page, err
}

// add adds a message without white space.
func (c *content) add(m []byte) {
	s := stateMessage{start: len(c.Data), original: m}
	c.Data, s.offset = message.AppendWithoutOffset(c.Data, m)
	c.Data, c.served = append(c.Data, messageEnd...), c.served+len(m)+len(messageEnd)
	s.end = len(c.Data)
	if s.offset != nil || isState(m) {
		c.states = append(c.states, s)
	}
}

// isState reports whether a server would give an offset to a message that has none.
func isState(m []byte) bool {
	return mayBeMarked(m) && len(message.AppendWithOffset(nil, m, nil)) != len(m)
}

// mayBeMarked reports whether Ursula may mark the messages of an append that has some JSON. See
// stream.MarkAppend.
func mayBeMarked(data []byte) bool {
	return bytes.Contains(data, []byte(`"headers"`)) || bytes.Contains(data, []byte(`\u00`))
}

// shown returns the message's offset, or nothing if that is no string.
func (s stateMessage) shown() (at client.Offset) {
	_ = json.Unmarshal(s.offset, &at)
	return at
}

// showsEnds reports whether the offsets in a page that was read at an offset are those of a server
// that does not announce them: each State message has one of this page, they ascend, and the page
// ends with the append of its last message.
func (c *content) showsEnds(from client.Offset) bool {
	var last client.Offset
	for _, s := range c.states {
		at := s.shown()
		if len(at) != len(c.Next) || at < last || from != client.Start && at <= from || at > c.Next || s.end == len(c.Data) && at != c.Next {
			return false
		}
		last = at
	}
	return last != ""
}

// lastEnd returns where the append of the last State message ends, or nothing if the server does
// not show that.
func (c *content) lastEnd() client.Offset {
	if !c.added || len(c.states) == 0 {
		return ""
	}
	return c.states[len(c.states)-1].shown()
}

// readAppends is read for a page that does not end inside an append whose end the server shows.
func (h head) readAppends(ctx context.Context, at client.Offset) (content, error) {
	c, err := h.read(ctx, at, pageBytes)
	for end := c.lastEnd(); err == nil && c.Next < end; {
		var more content
		if more, err = h.read(ctx, c.Next, min(max(h.position(end)-h.position(c.Next), 1), pageBytes)); err != nil {
			break
		}
		if !more.added || more.Next == c.Next { // the setting was turned off
			return c, errChanged
		}
		for _, m := range more.states {
			m.start, m.end = m.start+len(c.Data), m.end+len(c.Data)
			c.states = append(c.states, m)
		}
		more.Data = append(c.Data, more.Data...)
		c.Batch, c.served = more.Batch, c.served+more.served
	}
	return c, err
}

// appends returns where the appends of the content end if it begins at a position, or nothing if it
// has no State message. Messages with one offset of the server are one append, with what is between
// them. Any other State message is an append of its own, so that a reader who resumes at its offset
// skips nothing.
func (c *content) appends(position int64) (all boundaries) {
	for i, s := range c.states {
		if i > 0 && c.added && bytes.Equal(s.offset, c.states[i-1].offset) {
			all = all[:len(all)-1]
		} else if start := position + int64(s.start); i == 0 || start > all.last() {
			all = append(all, start)
		}
		all = append(all, position+int64(s.end))
	}
	if end := position + int64(len(c.Data)); c.lastEnd() == c.Next && len(all) > 0 {
		all[len(all)-1] = end
	} else if len(all) > 0 && all.last() < end {
		all = append(all, end)
	}
	return all
}

// ownOffsets returns the messages whose offsets are data, if the content begins at a position.
func (c *content) ownOffsets(position int64) (all ownOffsets) {
	for _, s := range c.states {
		if !c.added && s.offset != nil {
			all = append(all, ownOffset{position + int64(s.start), s.original})
		}
	}
	return all
}
