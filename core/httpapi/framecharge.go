package httpapi

import (
	"bytes"
	"context"
	"sync"
)

// sharedClient is charged for the memory that the readers of several clients share.
const sharedClient = "shared events"

// frameCharge reserves the memory of a large frame, once, while any reader is sending it. The
// change feed drops old changes, so readers that stall at different changes would otherwise each
// hold a frame that no budget counts.
type frameCharge struct {
	// turn guards mem, err and compressed. The first reader has it while it waits for memory, so it
	// is not a mutex, on which the others would keep virtual time from advancing.
	turn       chan struct{}
	mem        reservation
	err        error  // why the memory was refused; later readers do not wait again
	compressed []byte // the frame in gzip, while it has senders

	sendersMu sync.Mutex // is taken under the locks of the budget
	senders   map[*liveReader]struct{}
}

func newFrameCharge() *frameCharge { return &frameCharge{turn: make(chan struct{}, 1)} }

func (c *frameCharge) lock() { c.turn <- struct{}{} }

func (c *frameCharge) unlock() { <-c.turn }

// join adds a reader that is about to send the frame, which needs size bytes. Unless join fails,
// the reader must call leave.
func (c *frameCharge) join(ctx context.Context, r *liveReader, size int64) error {
	c.lock()
	defer c.unlock()
	if c.err == nil && c.mem.all == 0 {
		c.mem = reservation{memory: r.h.responses, client: sharedClient, isLarge: size > smallBody}
		if c.err = c.mem.growTo(ctx, size); c.err != nil {
			c.mem.release()
		}
	}
	if c.err != nil {
		return c.err
	}
	c.sendersMu.Lock()
	defer c.sendersMu.Unlock()
	if c.senders == nil {
		c.senders = make(map[*liveReader]struct{})
	}
	c.senders[r] = struct{}{}
	return nil
}

// leave removes a reader. The last one releases the memory.
func (c *frameCharge) leave(r *liveReader) {
	c.lock()
	defer c.unlock()
	c.sendersMu.Lock()
	delete(c.senders, r)
	isLast := len(c.senders) == 0
	if isLast {
		c.senders = nil
	}
	c.sendersMu.Unlock()
	if isLast {
		c.compressed = nil
		c.mem.release()
	}
}

// deduplicate returns the copy of the compressed frame that the senders share, so that the caller's
// copy can be freed. Only one is reserved. The caller must have joined.
func (c *frameCharge) deduplicate(compressed []byte) []byte {
	c.lock()
	defer c.unlock()
	if !bytes.Equal(c.compressed, compressed) {
		c.compressed = compressed
	}
	return c.compressed
}

// checkProgress is reservation.checkProgress. The frame is stalled only if all its senders are.
func (c *frameCharge) checkProgress() error {
	c.lock()
	defer c.unlock()
	return c.mem.checkProgress(c)
}

// Interrupt implements interrupter. It aborts the writes of all senders.
func (c *frameCharge) Interrupt() {
	c.sendersMu.Lock()
	defer c.sendersMu.Unlock()
	for r := range c.senders {
		if sending, ok := r.wire.(interrupter); ok {
			sending.Interrupt()
		}
	}
}
