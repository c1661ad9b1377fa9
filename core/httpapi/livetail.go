package httpapi

import (
	"context"
	"time"

	"ursula/core/base/socket"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/sse"
	"ursula/core/httpapi/writev"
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
		r.unsent = out[n:]
		// From now on, a close sends a TCP reset, so the client discards the partial event.
		_ = r.zip.unwrap(r.wire).begin(nil)
		return false
	}
	return err == nil && r.sleep()
}

// sendUnsent sends the rest of an event that relay wrote only in part. It returns false if the
// write fails.
func (r *liveReader) sendUnsent() bool {
	rest := r.unsent
	r.unsent = nil
	if rest != nil && r.zip.unwrap(r.wire).send(rest) != nil {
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
// the connection must end.
func (r *liveReader) sendEntries(ctx context.Context, entries []*feed.Entry) bool {
	if shared := r.enc.shared(entries); shared != nil {
		r.enc.pos, r.silent = entries[0].To, false
		return r.wire.send(shared.wire) == nil && !entries[0].Closed
	}
	size := batchSize(entries) * int(growthFactor(r.enc.offsets))
	r.mem = reservation{memory: r.h.responses, client: r.grant.Client, isLarge: size > smallBody}
	if r.mem.growTo(ctx, int64(size)) != nil {
		return r.askToReconnect()
	}
	out := r.h.buffers.Get(size)
	for i, e := range entries {
		out = r.enc.appendEntry(out, e, i == len(entries)-1)
	}
	return r.flush(out) && !entries[len(entries)-1].Closed
}

// batchSize estimates the size of the given stream changes as SSE events.
func batchSize(entries []*feed.Entry) int {
	size := 0
	for _, e := range entries {
		size += len(e.Data)*3/2 + eventOverhead
	}
	return size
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
