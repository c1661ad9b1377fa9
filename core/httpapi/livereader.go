package httpapi

import (
	"context"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/renewal"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// liveReader sends a stream to one SSE client. It first reads and sends pages until it reaches the
// tail. Then it sends the changes that the change feed reports.
//
// While there is nothing to send, the reader sleeps (see feed.Sleeper) and has no goroutine. Only
// the goroutine that wakes the reader may use its fields. The exceptions are timer, timerFired,
// hungUp and revoked, which any goroutine may use.
type liveReader struct {
	// The fields that liveReader.relay uses come first. One stream change may wake very many
	// readers, and keeping these fields together saves CPU cache misses for each of them.
	h       *sseHandler
	liveCtx context.Context // canceled when the client is dismissed
	watch   *feed.Watch
	direct  syscall.RawConn // the socket, for writes that bypass r.wire; nil with TLS or HTTP/2
	zip     *zipWire        // the same as r.wire; nil if the response is not compressed
	// incarnation is the Offset.Incarnation of newly appended bytes
	// (stream.Info.CurrentIncarnation).
	incarnation uint64
	silent      bool
	timerFired  atomic.Bool
	hungUp      atomic.Bool
	revoked     atomic.Bool // the client may no longer read
	enc         eventEncoder

	wire wire
	// unsent is the rest of an SSE event, compressed if the response is, that relay could not write
	// because the socket buffer was full.
	unsent   []byte
	unsentOf *frame // the frame of unsent
	name     stream.Name
	pages    *store.CatchUp // closed while the reader is at the tail
	grant    access.Grant
	hold     *renewal.Hold // may be nil
	mem      reservation   // memory of the data being sent
	timer    *time.Timer
	rotate   time.Time

	// unwatch unregisters r.revoke from grant.Watch. It is nil if the grant cannot be revoked.
	unwatch      func()
	stopCtxWatch func() bool // unregisters r.onTimer from r.liveCtx
}

// start runs the reader in the background until the client leaves or is dismissed, or the stream
// ends. Call startTimer first.
func (r *liveReader) start(w wire, page *store.Page) {
	r.wire, r.stopCtxWatch = w, context.AfterFunc(r.liveCtx, r.onTimer)
	r.hold = r.h.renewals.Hold(r.name, &r.enc.info)
	if r.grant.Watch != nil {
		r.unwatch = r.grant.Watch(true, r.revoke)
	}
	go func() { r.sleepOrClose(r.run(r.liveCtx, page)) }()
}

// sleepOrClose finishes a round of the reader's work. idle is the result of liveReader.run or
// liveReader.resume. If it is true, sleepOrClose puts the reader to sleep. If it is false, it
// closes the reader. If new work arrives before the reader is asleep, sleepOrClose does that work
// and then decides again.
func (r *liveReader) sleepOrClose(idle bool) {
	for ; idle; idle = r.resume() {
		if r.sleep() {
			return
		}
	}
	r.close()
}

// resume does the pending work of a reader that was woken. It returns true if the work is done and
// the reader can go back to sleep. It returns false if the connection must end.
func (r *liveReader) resume() (idle bool) {
	return r.sendUnsent() && !r.handleSignals() && r.run(r.liveCtx, nil)
}

// sleep puts the reader to sleep until there is more work. It returns false if there already is
// work. After it has returned true, the caller must not use the reader, because another goroutine
// may already have woken it.
func (r *liveReader) sleep() bool {
	return r.watch.Sleep(r, r.incarnation, r.enc.pos) && !(r.hasSignal() && r.watch.CancelSleep())
}

// Wake implements feed.Sleeper.
func (r *liveReader) Wake() {
	if !r.relay() {
		go func() { r.sleepOrClose(r.resume()) }()
	}
}

// onTimer runs when r.timer fires or r.liveCtx ends. It records that fact. If the reader is asleep,
// onTimer also wakes it and does its pending work.
func (r *liveReader) onTimer() {
	r.timerFired.Store(true)
	if r.watch.CancelSleep() {
		r.sleepOrClose(r.resume())
	}
}

func (r *liveReader) close() {
	defer r.h.tracker.endLive()
	defer r.grant.End()
	defer r.watch.Close()
	defer r.wire.end()
	r.hold.Release()
	r.pages.Close()
	r.zip.finish()
	if r.unwatch != nil {
		r.unwatch()
	}
	r.stopCtxWatch()
	r.timer.Stop()
}

// abandon releases the resources of a reader that will not be started.
func (r *liveReader) abandon(page *store.Page) {
	r.mem.release()
	page.Release()
	r.pages.Close()
	r.watch.Close()
	r.grant.End()
	r.h.tracker.endLive()
}

// run sends all available data, in three steps:
//   - It sends the given page.
//   - It reads and sends further pages until it reaches the tail.
//   - It sends the changes that the change feed has reported. If the feed cannot supply their data,
//     run goes back to reading pages.
//
// If page is nil, the reader has reached the tail before, so run starts with the last step. It
// returns true if the reader must wait for more data, and false if the connection must end.
func (r *liveReader) run(ctx context.Context, page *store.Page) (idle bool) {
	for first := true; ; first = false {
		caughtUp := page == nil
		if page != nil {
			before := r.enc.pos
			more := r.sendPage(ctx, page, first)
			// A nonzero Age means that the page's Info is old, so the stream may have grown since.
			// Such a page shows that the reader has caught up only if it brings no new data.
			caughtUp = page.AtTail && (page.Info.Age == 0 || page.Next == before)
			page.Release()
			if !more || r.handleSignals() {
				return false
			}
		}
		if caughtUp {
			r.pages.Close()
			if status := r.tail(ctx); status != feed.Stale {
				return status == feed.Idle
			}
		}
		var err error
		if page, err = r.read(ctx); err != nil {
			page.Release()
			return r.askToReconnect()
		}
	}
}

// read reads the next page, which starts at the first byte that the client has not been sent. It
// returns stream.ErrNotFound if the stream was deleted and created again. It may return a page
// together with an error, so the caller must always call Release on the result, which may be nil.
func (r *liveReader) read(ctx context.Context) (*store.Page, error) {
	if !r.watch.MarkAgain(r.incarnation) {
		r.pages.Doubt()
	}
	q := query{mode: events, from: r.enc.next(), explicit: true, limit: r.enc.limit}
	page, err := r.pages.Read(ctx, r.h.reader, r.name, q.request(store.PieceBytes, r.h.pages.searches.of(r.grant.Client)))
	if err != nil {
		return nil, err
	}
	if page.Info.ID != r.enc.info.ID {
		return page, stream.ErrNotFound
	}
	// The first append after a suspect start begins a new incarnation.
	if current := page.Info.CurrentIncarnation(); current > r.incarnation {
		r.incarnation, r.enc.info.History = current, page.Info.History
	}
	r.mem, err = r.h.load(ctx, r.grant.Client, page, &r.enc, r.zip != nil)
	return page, err
}

// sendPage sends a page, and returns false if the connection must end. It skips an empty page, with
// two exceptions:
//   - The first page of a connection, which tells the client its offset.
//   - A page at the end of a closed stream, which tells the client of the closure.
func (r *liveReader) sendPage(ctx context.Context, page *store.Page, first bool) bool {
	end := page.Closed()
	if r.enc.pos == page.Next && page.AtTail && !first && !end {
		r.mem.release()
		return true
	}
	out := sse.Writer{Buffer: r.h.buffers.Get(r.h.bufferSize(r.enc.pageSize(page))), Sink: r}
	if first {
		out.Literal(sse.First)
	}
	if r.writePage(ctx, &out, page) != nil {
		r.mem.release()
		return false
	}
	page.Piece.Release()
	out.Control(sse.Control{
		Next: r.enc.next(), Cursor: r.enc.nextCursor(), UpToDate: page.UpToDate(), Closed: end, Records: r.enc.records,
	})
	return r.finishEvents(&out) && !end
}

// writePage encodes a page as SSE data events. It writes nothing for an empty page.
func (r *liveReader) writePage(ctx context.Context, out *sse.Writer, page *store.Page) error {
	r.enc.pos, r.enc.offsets = page.Next, page.Offsets
	switch {
	case page.Len() == 0:
		r.enc.nHeld = 0
		return nil
	case encodesInPieces(page, r.enc.maxRecords):
		return r.writeMessages(ctx, out, page)
	}
	parts, err := readWhole(ctx, page)
	if err != nil {
		return err
	}
	if !page.Info.JSON {
		parts = r.enc.hold(parts, page.Closed() || !page.AtTail)
		writeData(out, r.enc.encoding, parts, r.enc.next())
		return nil
	}
	stored := joined(parts)
	if len(parts) > 1 {
		page.Piece.Release() // stored is a copy
	}
	r.enc.writeRecords(out, stored, served(page, stored), page.From)
	return nil
}

// writeMessages encodes the page's JSON messages as one SSE data event, piece by piece: a single
// message may be much larger than a store.Piece. If reading a later piece fails, the event stays
// incomplete, and the client discards it.
func (r *liveReader) writeMessages(ctx context.Context, out *sse.Writer, page *store.Page) error {
	body := newPageBody(page, false)
	out.Begin(r.enc.next())
	for {
		r.enc.count(page.Parts...)
		out.JSON(body.parts())
		if page.Last() || out.Err != nil {
			out.Literal(sse.End)
			return out.Err
		}
		if err := page.Advance(ctx); err != nil {
			return err
		}
	}
}

// readWhole returns all bytes of a page, which should be small enough to keep in memory. If the
// page has several pieces, it copies them into one slice.
func readWhole(ctx context.Context, page *store.Page) ([][]byte, error) {
	if page.Last() {
		return page.Parts, nil
	}
	all := make([]byte, 0, page.Len())
	err := error(nil)
	for ; err == nil; err = page.Advance(ctx) {
		for _, part := range page.Parts {
			all = append(all, part...)
		}
	}
	if err == io.EOF {
		err = nil
	}
	return [][]byte{all}, err
}
