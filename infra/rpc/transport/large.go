package transport

import (
	"slices"

	"ursula/infra/rpc/transport/wire"
)

// large is a message that is sent in fragments, each in a frame of its own. Frames of other
// messages go in between.
type large struct {
	header wire.Header
	mode   Mode
	parts  [][]byte // the rest of the body
	left   int      // bytes in parts
}

func newLarge(h wire.Header, m Mode, parts [][]byte) *large {
	return &large{header: h, mode: m, parts: slices.Clone(parts), left: size(parts)}
}

func size(parts [][]byte) (n int) {
	for _, p := range parts {
		n += len(p)
	}
	return n
}

// next appends a frame with the next fragment.
func (l *large) next(b []byte) []byte {
	h := l.header
	if l.left > wire.MaxBody {
		h.Flags |= wire.More
	}
	start := len(b)
	b = wire.Begin(b, h)
	for room := min(l.left, wire.MaxBody); room > 0; {
		n := min(room, len(l.parts[0]))
		b = append(b, l.parts[0][:n]...)
		if l.parts[0] = l.parts[0][n:]; len(l.parts[0]) == 0 {
			l.parts = l.parts[1:]
		}
		room, l.left = room-n, l.left-n
	}
	wire.Finish(b[start:])
	return b
}

// putLarge queues a large message, and wakes the writer.
func (o *outbox) putLarge(l *large, stop <-chan struct{}) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	room := func() bool {
		return len(o.large) < maxLarge && (l.mode&Ordered == 0 || !o.holdsLarge(l.header.Channel))
	}
	if err := o.await(room, l.mode, stop); err != nil {
		return err
	}
	o.large = append(o.large, l)
	o.signal()
	return nil
}

// holdsLarge reports whether a large ordered message of a channel is queued.
func (o *outbox) holdsLarge(channel uint32) bool {
	return slices.ContainsFunc(o.large, func(l *large) bool {
		return l.mode&Ordered != 0 && l.header.Channel == channel
	})
}

func (o *outbox) takeFragments(b []byte) []byte {
	for _, l := range o.large[:min(maxInterleaved, len(o.large))] {
		b = l.next(b)
	}
	o.large = slices.DeleteFunc(o.large, func(l *large) bool { return l.left == 0 })
	if len(o.large) > 0 {
		o.signal()
	}
	return b
}

// drop removes a large message, of which the caller may reuse the parts afterwards. It returns
// whether fragments were left. Then it queues notice, which tells the peer to forget the
// others before a fragment of another message takes their place.
func (o *outbox) drop(l *large, notice []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.Index(o.large, l)
	if i < 0 {
		return l.left > 0
	}
	o.large = slices.Delete(o.large, i, i+1)
	o.frames = append(o.frames, notice...)
	o.signal()
	return true
}
