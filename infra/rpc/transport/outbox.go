package transport

import (
	"context"
	"errors"
	"sync"

	"ursula/core/base/buffer"
	"ursula/core/base/dirty"
	"ursula/infra/rpc/transport/wire"
)

// Bounds of the messages that wait to be written on a connection.
const (
	outboxBytes    = 1 << 20   // beyond this, senders wait
	urgentBytes    = 4 << 20   // beyond this, urgent frames fail
	channelBytes   = 128 << 10 // limit for the ordered frames of a channel
	maxInterleaved = 4         // large messages of which fragments are under way at once
	maxLarge       = 64        // large messages that wait or are under way
	keepBytes      = 2 << 20   // a larger buffer is not reused
)

// errFull is the error of a sender that does not wait.
var errFull = errors.New("queue is full")

// Mode says how a message is queued. Without Wait, sending fails if the outbox is full.
type Mode uint8

// Modes can be combined.
const (
	// Urgent messages have reserved capacity. They must be small, and their senders must bound
	// their number.
	Urgent Mode = 1 << iota
	// Ordered messages of a channel arrive in order, and use at most channelBytes of the outbox.
	Ordered
	// Wait blocks the sender while the outbox is full.
	Wait
	// Compressed messages share a compression history. Packet sizes then leak information about
	// their content, so they must contain no keys or credentials. A fragmented message is never
	// compressed.
	Compressed
	// Priority messages have twice the queue limit, so others cannot starve them. A fragmented one
	// overtakes ordinary ones that have not started.
	Priority
)

// limit returns the limit for messages of this mode, given that for ordinary ones.
func (m Mode) limit(ordinary int) int {
	if m&Priority != 0 {
		return 2 * ordinary
	}
	return ordinary
}

// outbox holds the frames and the large messages that wait to be written. A write takes all
// frames at once.
//
// Invariant: no ordered frame is queued while a large ordered message of its channel is, so it
// cannot overtake that.
type outbox struct {
	ready   chan struct{} // wakes the writer
	buffers buffer.Pool   // frame buffers

	mu       sync.Mutex
	frames   []byte
	verbatim bool           // some of frames must not be compressed
	shares   map[uint32]int // bytes of ordered frames in frames, by channel
	large    []*large
	drained  chan struct{} // closed by the next take; nil while nobody waits
	err      error
}

func newOutbox() *outbox {
	o := &outbox{ready: make(chan struct{}, 1), shares: map[uint32]int{}}
	o.buffers.Smallest = wire.HeaderSize + wire.MaxBody
	return o
}

// put queues a copy of frame. It does not wake the writer.
func (o *outbox) put(frame []byte, m Mode, channel uint32, stop <-chan struct{}) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.await(func() bool { return o.fits(len(frame), m, channel) }, m, stop); err != nil {
		return err
	}
	o.frames = append(o.frames, frame...)
	o.verbatim = o.verbatim || m&Compressed == 0
	if m&Ordered != 0 {
		o.shares[channel] += len(frame)
	}
	return nil
}

func (o *outbox) fits(n int, m Mode, channel uint32) bool {
	switch {
	case m&Urgent != 0:
		return len(o.frames)+n <= urgentBytes
	case m&Ordered != 0 && (o.shares[channel]+n > channelBytes || o.hasLarge(channel)):
		return false
	}
	return len(o.frames) < m.limit(outboxBytes)
}

// await blocks until hasSpace returns true. It releases mu while it waits.
func (o *outbox) await(hasSpace func() bool, m Mode, stop <-chan struct{}) error {
	for o.err == nil && !hasSpace() {
		if m&Wait == 0 {
			return errFull
		}
		if o.drained == nil {
			o.drained = make(chan struct{})
		}
		if err := o.wait(o.drained, stop); err != nil {
			return err
		}
	}
	return o.err
}

func (o *outbox) wait(drained, stop <-chan struct{}) error {
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-drained:
		return nil
	case <-stop:
		return context.Canceled
	}
}

func (o *outbox) hasQueued() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.frames) > 0 || len(o.large) > 0
}

func (o *outbox) signal() { dirty.Wake(o.ready) }

// take returns the bytes to write next: all frames, and a fragment of each of the first large
// messages, and whether all of that may be compressed. used is the result of the last call, whose
// memory is reused.
func (o *outbox) take(used []byte) (taken []byte, compressed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	taken, compressed, o.verbatim = o.frames, !o.verbatim && len(o.large) == 0, false
	o.frames = nil
	if cap(used) <= keepBytes {
		o.frames = used[:0]
	}
	clear(o.shares)
	taken = o.takeFragments(taken)
	o.wake()
	return taken, compressed
}

// wake wakes the senders that wait for space.
func (o *outbox) wake() {
	if o.drained != nil {
		close(o.drained)
		o.drained = nil
	}
}

// close makes every put fail with err, and frees what is queued.
func (o *outbox) close(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err, o.frames, o.large = err, nil, nil
		o.wake()
	}
}
