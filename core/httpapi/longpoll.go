package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/renewal"
	"ursula/core/store"
	"ursula/core/stream"
)

// maxPoll limits the bytes of data in one long-poll response. A single JSON message that exceeds
// the limit is still sent whole.
const maxPoll = 1 << 20

// usualBatch is the number of stream changes that a live reader can fetch at once without
// allocating.
const usualBatch = 8

// gatherPolls is how long after a stream's change its long-polls read together. By then, most
// clients have received that change and sent their next request.
const gatherPolls = 200 * time.Millisecond

type longPoller struct {
	reader   store.Reader
	tails    Tails
	isTail   func(stream.Name, stream.Offset) bool // Options.IsTail
	renewals *renewal.Keeper
	timeout  time.Duration
	tracker  *requestTracker
	pages    *pageWriter
	cachings *cachings
	cursors  cursors
}

// pollEnd holds the events that end a long-poll without data.
type pollEnd struct {
	timeout   <-chan time.Time
	dismissed <-chan struct{}
}

func (h *longPoller) serve(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) error {
	watch, err := h.tails.Watch(name)
	if err != nil {
		return err
	}
	defer watch.Close()
	liveCtx := h.tracker.beginLive()
	defer h.tracker.endLive()
	timeout := time.NewTimer(capAtExpiry(min(h.timeout, cmp.Or(q.timeout, h.timeout)), q.grant))
	defer timeout.Stop()
	w, stop := untilRevoked(w, q.grant, func() { timeout.Reset(0) })
	defer stop()
	defer conns.OnHangup(r.Context(), func() { timeout.Reset(0) })()
	read := q.request(maxPoll, h.pages.searches.of(q.grant.Client))
	page, err := h.poll(r.Context(), watch, pollEnd{timeout.C, liveCtx.Done()}, name, &read)
	// A retry continues where this attempt has waited, or it would skip the append that ended the
	// wait.
	q.from, q.waited = read.From, q.now && !read.Now
	// The connection may have been dismissed during the wait.
	h.tracker.dismisser.closeIfDismissed(w.Header(), r)
	if err != nil {
		return err
	}
	defer page.Release()
	if q.records.by != byOffset {
		if !page.Closed() {
			w.Header()[hStreamCursor] = formatCursor(h.cursors.next(q.cursor, page.Next))
		}
		return h.pages.writeRecords(w, r, page, q)
	}
	mem, err := h.pages.load(r.Context(), q.grant.Client, page, h.pages.bodyMemory(r, page, q.lines))
	if err != nil {
		return err
	}
	defer mem.release()
	h.writePoll(w, r, page, &mem, q)
	return nil
}

// poll returns the page at the client's offset, as soon as the stream has data there or is closed.
// It returns an empty page at the timeout, and when the client is dismissed.
//
// poll reads the stream first, and waits only if the page is empty. The next change then needs no
// read. If the client's offset is probably the tail, that first read may wait for other long-polls.
//
// poll always reads at least once, even after a timeout, so the page never shows a state from
// before the request. It leaves its last request in read.
func (h *longPoller) poll(ctx context.Context, watch *feed.Watch, end pollEnd, name stream.Name, read *store.ReadRequest) (*store.Page, error) {
	last := !read.Now && h.isTail(name, read.From) && !h.awaitOthers(ctx, watch, end)
	for {
		read.Since = watch.Mark()
		page, err := h.reader.Read(ctx, name, *read)
		if err != nil || last || page.Len() > 0 || page.Closed() {
			return page, err
		}
		hold := h.renewals.Hold(name, &page.Info)
		stale, err := h.await(ctx, watch, page, read.Max, end)
		hold.Release()
		if !stale || err != nil {
			return page, err
		}
		// A read from offset -1 must find the earliest offset again, because a trim may move it.
		if !read.Earliest {
			read.From, read.Now = page.Info.At(page.Next), false
		}
		page.Release()
	}
}

// awaitOthers delays the first read of a long-poll until others of its stream read too, so that
// h.reader can answer them with one read. That is gatherPolls after the stream's last change, or
// else at its next change. A stream's only reader does not wait.
//
// It returns false if the long-poll must not wait after its read, because the timeout has fired or
// the client is dismissed. If ctx ends, it leaves it to the caller's next step to notice that.
func (h *longPoller) awaitOthers(ctx context.Context, watch *feed.Watch, end pollEnd) bool {
	shared, changed := watch.Shared()
	if !shared {
		return true
	}
	var gathered <-chan time.Time
	if wait := time.Until(changed.Add(gatherPolls)); wait > 0 {
		gathered = time.After(wait)
	}
	select {
	case <-gathered:
	case <-watch.Changed():
	case <-ctx.Done():
	case <-end.timeout:
		return false
	case <-end.dismissed:
		return false
	}
	return true
}

// await waits for the stream to change. It then adds the new data from the change feed to the given
// page, which must be empty. If the feed lacks some of that data, or the data exceeds maxBytes,
// await leaves the page empty and returns true. The caller must then read the data from the stream.
func (h *longPoller) await(ctx context.Context, watch *feed.Watch, page *store.Page, maxBytes uint64, end pollEnd) (stale bool, err error) {
	var buffer [usualBatch]*feed.Entry
	for {
		entries, status := watch.Next(buffer[:0], page.Info.CurrentIncarnation(), page.Next)
		switch status {
		case feed.Ready:
			if growthFactor(page.Offsets)*(entries[len(entries)-1].To-page.Next) > maxBytes {
				return true, nil
			}
			extend(page, entries)
			return false, nil
		case feed.Stale:
			return true, nil
		}
		select {
		case <-watch.Changed():
		case <-end.timeout:
			return false, nil
		case <-end.dismissed:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// extend fills an empty page with the data of the given stream changes, which saves reading that
// data from the stream. It adds all of the data, so the caller must check the response's size limit
// first. Even without that check the data would be bounded, because the change feed buffers only a
// limited amount for each stream.
func extend(page *store.Page, entries []*feed.Entry) {
	for _, e := range entries {
		page.Extend(e.Data, e.To)
		page.Info.Closed = e.Closed
	}
}

func (h *longPoller) writePoll(w http.ResponseWriter, r *http.Request, page *store.Page, mem *reservation, q *query) {
	head := w.Header()
	setPosition(head, page)
	describeStart(head, page, q)
	if !page.Closed() {
		head[hStreamCursor] = formatCursor(h.cursors.next(q.cursor, page.Next))
	}
	head["Cache-Control"] = h.cachings.of(head, q).control(q, page)
	if page.Len() == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	h.pages.setTag(head, r, page, q)
	h.pages.writePage(w, r, page, mem, q.lines)
}
