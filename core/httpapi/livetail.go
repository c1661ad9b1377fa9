package httpapi

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/socket"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/sse"
	"ursula/core/httpapi/writev"
	"ursula/core/stream/message"
)

// ended is an extra feed.Status that only liveReader.tail returns. It means that the connection
// must end.
const ended feed.Status = -1

// tail sends the stream changes that the change feed has buffered. It returns one of these
// statuses:
//   - feed.Idle: all changes have been sent.
//   - feed.Stale: the caller must read the data from the stream instead. Either the buffer lacks
//     some changes, or one change exceeds the size limit that the client asked for (max_bytes).
//   - ended: the connection must end.
func (r *liveReader) tail(ctx context.Context) feed.Status {
	var buffer [usualBatch]*feed.Entry
	for {
		entries, status := r.watch.Next(buffer[:0], r.incarnation, r.enc.pos)
		if status != feed.Ready {
			return status
		}
		if r.enc.exceeds(entries) {
			return feed.Stale
		}
		more := r.sendEntries(ctx, entries)
		clear(buffer[:])
		if !more || r.handleSignals() {
			return ended
		}
	}
}

// relay is the fast path for a sleeping reader that the change feed has woken. It runs on the
// goroutine that woke the reader, so no new goroutine has to start. It handles nearly all wake-ups.
//
// It sends one stream change with a non-blocking write. The change is encoded as SSE only once, and
// all readers share those bytes. relay then puts the reader back to sleep and returns true. If it
// returns false, the reader is still awake, and the caller must do the remaining work.
func (r *liveReader) relay() bool {
	if r.direct == nil || r.hasSignal() {
		return false
	}
	var buffer [1]*feed.Entry
	entries, status := r.watch.Next(buffer[:0], r.incarnation, r.enc.pos)
	if status != feed.Ready || r.enc.exceeds(entries) {
		return false
	}
	shared := r.enc.shared(entries)
	if shared == nil || entries[0].Closed || len(shared.wire) >= writev.Large {
		return false
	}
	out := r.zip.encode(shared.wire)
	n, err := socket.TryWrite(r.direct, out)
	r.enc.pos, r.silent = entries[0].To, false
	if n < len(out) {
		r.unsent, r.unsentOf = out[n:], shared
		// From now on, a close sends a TCP reset, so the client discards the partial event.
		_ = r.zip.unwrap(r.wire).begin(nil)
		return false
	}
	return err == nil && r.sleep()
}

// sendUnsent sends the rest of an event that relay wrote only in part. It returns false if the
// write fails.
func (r *liveReader) sendUnsent() bool {
	rest, of := r.unsent, r.unsentOf
	r.unsent, r.unsentOf = nil, nil
	if rest != nil && r.sendShared(r.liveCtx, of, r.zip.unwrap(r.wire), rest) != nil {
		r.zip = nil // the gzip trailer must not follow a partial event
		return false
	}
	return true
}

// hasSignal reports whether something other than new data needs the reader's attention: its timer
// has fired, or the client is dismissed.
func (r *liveReader) hasSignal() bool { return r.timerFired.Load() || r.liveCtx.Err() != nil }

// handleSignals asks the client to reconnect if it is dismissed, and otherwise calls r.tick if the
// reader's timer has fired. It returns true if the connection must end.
func (r *liveReader) handleSignals() bool {
	switch {
	case r.liveCtx.Err() != nil:
		return !r.askToReconnect()
	case r.timerFired.Load():
		return !r.tick()
	}
	return false
}

func (r *liveReader) startTimer() {
	age := capAtExpiry(r.h.conns.lifetime(), r.grant)
	r.rotate = time.Now().Add(age)
	r.timer = time.AfterFunc(min(age, r.h.heartbeat/2), r.onTimer)
}

// capAtExpiry shortens the duration d, if necessary, so that it ends no later than the client's
// credential expires.
func capAtExpiry(d time.Duration, grant access.Grant) time.Duration {
	if grant.Until.IsZero() {
		return d
	}
	return min(d, time.Until(grant.Until))
}

// hangUp is called when the client has disconnected. It runs on a goroutine that does not own the
// reader, and so must not close the reader. Instead, hangUp sets r.hungUp and makes the timer fire.
// liveReader.tick then sees that flag and ends the connection.
func (r *liveReader) hangUp() {
	r.hungUp.Store(true)
	r.timer.Reset(0)
}

// revoke ends the reader after the client's permission is revoked, or to make room for another
// client's reader. It is called repeatedly until the reader has ended (see access.Grant.Watch). The
// first call makes the timer fire, so that the reader ends cleanly between two events. If there is
// another call, the reader is presumably blocked in a send to a slow client, so revoke interrupts
// that send.
func (r *liveReader) revoke() {
	if !r.revoked.Swap(true) {
		r.timer.Reset(0)
	} else if stalled, ok := r.wire.(interrupter); ok {
		stalled.Interrupt()
	}
}

// tick runs when the reader's timer has fired. That happens twice per heartbeat interval, and also
// when the client disconnects or its permission is revoked. tick returns false if the connection
// must end: its lifetime is over, the client has left, or its permission is revoked.
//
// Otherwise tick sends a heartbeat if nothing was sent since the previous tick. To detect that,
// tick sets r.silent, and every send clears it. Clearing a flag is cheaper than reading the clock
// on every send.
func (r *liveReader) tick() bool {
	r.timerFired.Store(false)
	left := time.Until(r.rotate)
	if left <= 0 {
		return r.askToReconnect()
	}
	r.timer.Reset(min(left, r.h.heartbeat/2))
	if r.hungUp.Load() { // check after Reset, which may have overridden the Reset in hangUp
		return false
	}
	if r.revoked.Load() {
		return r.askToReconnect()
	}
	if !r.silent {
		r.silent = true
		return true
	}
	return r.flush(sse.AppendOpenID(r.h.buffers.Get(0), r.enc.next()))
}

// askToReconnect sends the final SSE fields, which make the client reconnect soon at its current
// offset. It always returns false, which its callers pass on to mean that the connection must end.
func (r *liveReader) askToReconnect() bool {
	r.flush(sse.AppendOpenID(append(r.h.buffers.Get(0), sse.Last...), r.enc.next()))
	return false
}

// sendEntries sends the given stream changes, which must begin at r.enc.pos. It returns false if
// the connection must end. It may clear entries, so that a blocked write does not hold them.
func (r *liveReader) sendEntries(ctx context.Context, entries []*feed.Entry) bool {
	if shared := r.enc.shared(entries); shared != nil {
		err := r.sendShared(ctx, shared, r.wire, shared.wire)
		if err == errFrameRefused {
			return r.askToReconnect()
		}
		r.enc.pos, r.silent = entries[0].To, false
		return err == nil && !entries[0].Closed
	}
	size := r.enc.entriesSize(entries)
	buffer := r.h.bufferSize(size)
	bytes := writeMemory(buffer, r.zip != nil)
	if size > buffer {
		bytes += entriesMemory(entries, r.enc.offsets)
	}
	r.mem = reservation{memory: r.h.responses, client: r.grant.Client, isLarge: size > smallBody}
	if r.mem.growTo(ctx, bytes) != nil {
		return r.askToReconnect()
	}
	out := sse.Writer{Buffer: r.h.buffers.Get(buffer), Sink: r}
	for i, e := range entries {
		r.enc.writeEntry(&out, e, i == len(entries)-1)
	}
	closed := entries[len(entries)-1].Closed
	clear(entries) // the last write holds only the buffer
	return r.finishEvents(&out) && !closed
}

// entriesMemory returns the memory that stream changes keep from being freed: their data and their
// frames.
func entriesMemory(entries []*feed.Entry, offsets bool) int64 {
	copies := int64(1 + maxFrameGrowth)
	if offsets {
		copies += 2 * message.MaxGrowth // the converted data, and its frame
	}
	return copies * int64(entries[len(entries)-1].To-entries[0].From)
}

// errFrameRefused means that a frame was not sent for lack of memory. No client sees it.
var errFrameRefused = errors.New("no memory for a shared event")

// sendShared sends p, which is the frame f or the rest of it, to one of the reader's wires.
func (r *liveReader) sendShared(ctx context.Context, f *frame, to wire, p []byte) error {
	if f.charge == nil {
		return to.send(p)
	}
	bytes := int64(len(f.event.Data) + cap(f.wire))
	if r.enc.offsets { // the stored data, and the frame without offsets
		bytes += 2 * int64(f.event.To-f.event.From)
	}
	if r.h.conns.compressor != nil {
		bytes += int64(len(f.wire)) // the compressed frame
	}
	// One reader's dismissal must not end the wait of the others.
	if f.charge.join(context.WithoutCancel(ctx), r, bytes) != nil {
		return errFrameRefused
	}
	defer f.charge.leave(r)
	if zip, compresses := to.(*zipWire); compresses {
		return zip.sendFrame(f)
	}
	return sendInSteps(to, p, f.charge.checkProgress)
}

// Spill implements sse.Sink.
func (r *liveReader) Spill(p []byte) error {
	if err := r.mem.checkProgress(r.wire); err != nil {
		return err
	}
	if err := r.wire.begin(p); err != nil {
		return err
	}
	// Others may abort this reader for its memory only during a write, not while it reads a piece.
	if r.mem.endTransfer() {
		return errEvicted
	}
	return nil
}

// finishEvents sends the events that remain in out, and releases the reader's memory. The data of
// the events must have been released. It returns false if any write has failed.
func (r *liveReader) finishEvents(out *sse.Writer) bool {
	if out.Err != nil {
		r.mem.release()
		return false
	}
	r.mem.shrinkTo(writeMemory(cap(out.Buffer), r.zip != nil))
	return r.flush(out.Buffer)
}

// flush sends out to the client, and then gives the buffer back to the pool. It returns false if
// the write failed.
func (r *liveReader) flush(out []byte) bool {
	r.silent = false
	err := error(nil)
	if len(out) > 0 {
		err = sendInSteps(r.wire, out, func() error { return r.mem.checkProgress(r.wire) })
	}
	r.h.buffers.Put(out)
	r.mem.release()
	return err == nil
}
