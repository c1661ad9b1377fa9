package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"ursula/core/base/fair"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

// readHandler serves GET and HEAD of streams. It serves catch-up reads itself. It checks long-polls
// and SSE reads against the limits on live reads, and then passes them to their own handlers.
type readHandler struct {
	auth      authorizer
	reader    store.Reader
	present   store.Reader
	locator   *locator
	pages     *pageWriter
	pageBytes int64
	cachings  *cachings
	advisor   *resumeAdvisor

	elsewhere func(http.ResponseWriter, *http.Request) error // Handler.forward

	liveSlots *fair.Budget
	lowMemory func() bool // Options.Short
	polls     *longPoller
	sse       *sseHandler
}

// get serves a GET of a stream. The requested offset may have been trimmed, or may come from
// another stream, such as a deleted one of the same name. In both cases, the error response tells
// the client where it can continue.
//
// get takes ownership of grant: h.read or the SSE reader calls grant.End when the read ends.
func (h *readHandler) get(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) error {
	err := h.read(w, r, t, grant)
	h.advisor.suggestBootstrap(w, r, t, err)
	return h.advisor.suggestResume(w, r, t, err)
}

func (h *readHandler) read(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) (err error) {
	q, err := parseQuery(r.URL.RawQuery)
	defer func() {
		// An SSE reader may outlast this call, and ends the grant itself.
		if err != nil || q.mode != events {
			grant.End()
		}
	}()
	if err == nil && q.mode != catchUp {
		var streams *liveStreams
		streams, err = takeLiveStream(w, r)
		defer streams.release() // only HTTP/2 reads are counted, and those never outlast this call
		if err == nil {
			err = h.admitLive(r.Context(), &grant)
		}
	}
	if err != nil {
		return err
	}
	q.target, q.grant, q.lines = t, grant, wantsLines(r.Header["Accept"])
	return h.retryAfterTrim(r, &q, func(current *stream.Info) error { return h.readOnce(w, r, &q, current) })
}

// admitLive counts a long-poll or an SSE connection against the server's limit on live reads. The
// read stays counted until grant.End is called. If the limit leaves no room, admitLive returns an
// error that wraps feed.ErrTooManyWaiters.
func (h *readHandler) admitLive(ctx context.Context, grant *access.Grant) error {
	if h.lowMemory() {
		return errLowMemory
	}
	if !newSlot(h.liveSlots, grant).take(ctx, 1) {
		return fmt.Errorf("%w: --max-waiters allows %d on this server, and all are in use", feed.ErrTooManyWaiters, h.liveSlots.Size())
	}
	makeExpiryMonotonic(grant, h.sse.conns.now)
	return nil
}

// makeExpiryMonotonic converts grant.Until from the clock now (Options.Now) to the monotonic clock
// that timers use.
func makeExpiryMonotonic(grant *access.Grant, now func() time.Time) {
	if !grant.Until.IsZero() {
		left := grant.Until.Sub(now())
		grant.Until = time.Now().Add(left)
	}
}

// readOnce makes one attempt at a GET in any of its three modes. On a retry after a trim, current
// holds the stream's latest state; otherwise it is nil.
func (h *readHandler) readOnce(w http.ResponseWriter, r *http.Request, q *query, current *stream.Info) error {
	name := q.target.name
	if q.records.by != byOffset {
		if err := h.locator.findRecord(r.Context(), name, q, r.Header, current); err != nil {
			return err
		}
	}
	switch q.mode {
	case events:
		return h.sse.serve(w, r, name, q)
	case longPoll:
		return h.polls.serve(w, r, name, q)
	}
	w, stop := untilRevoked(w, q.grant, nil)
	defer stop()
	return h.catchUp(w, r, name, q)
}

// catchUp serves a catch-up read, which responds with one page. The page ends at the tail, or
// earlier if it reaches the client's size limit or the server's. The server's limit is
// Options.PageBytes, or maxRecordPage for a read by record number.
func (h *readHandler) catchUp(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) error {
	limit := uint64(h.pageBytes)
	if q.records.by != byOffset {
		limit = maxRecordPage
	}
	page, err := h.reader.Read(r.Context(), name, q.request(limit, h.pages.searches.of(q.grant.Client)))
	if err != nil {
		return err
	}
	defer page.Release()
	if err := h.checkPage(w, r, page, q); err != nil {
		return err
	}
	if q.records.by != byOffset {
		return h.pages.writeRecords(w, r, page, q)
	}
	if known := r.Header["If-None-Match"]; len(known) > 0 && !q.now && matches(known, pageTag(page, q)) {
		h.describe(w.Header(), r, page, q)
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	mem, err := h.pages.load(r.Context(), q.grant.Client, page, h.pages.bodyMemory(r, page, q.lines))
	if err != nil {
		return err
	}
	defer mem.release()
	h.describe(w.Header(), r, page, q)
	h.pages.writePage(w, r, page, &mem, q.lines)
	return nil
}

// checkPage checks the If-Match header of a catch-up read. A client can require either an unchanged
// page or an unchanged stream. So the check passes if the header lists the page's entity tag (see
// pageTag), or the whole stream's (see stream.Version.Tag).
func (h *readHandler) checkPage(w http.ResponseWriter, r *http.Request, page *store.Page, q *query) error {
	tags, err := headerTags(r.Header, hIfMatch)
	if err != nil || tags == nil || tags[0] == stream.AnyTag || slices.Contains(tags, pageTag(page, q)) {
		return err
	}
	info := page.Info
	if info.Unconfirmed { // the whole stream's tag depends on the tail
		if info, err = h.reader.Head(r.Context(), q.target.name); err != nil {
			return err
		}
	}
	tag := info.Version().Tag()
	if err = streamCondition(tags).Check(tag); err != nil {
		setETag(w.Header(), tag)
	} else if info.CurrentIncarnation() != page.Info.CurrentIncarnation() {
		err = errStalePage
	}
	return err
}

// errStalePage means that If-Match matches the current stream, but the page was read from an
// earlier incarnation.
var errStalePage = store.Unavailable("the stream was replaced a moment ago")

// describe sets the response headers of a catch-up read: the page's position, Cache-Control and the
// entity tag.
func (h *readHandler) describe(head http.Header, r *http.Request, page *store.Page, q *query) {
	setPosition(head, page)
	describeStart(head, page, q)
	head["Cache-Control"] = h.cachings.of(head, q).control(q, page)
	if !q.now {
		h.pages.setTag(head, r, page, q)
	}
}

// setPosition sets the headers that describe where the page ends: the next offset, whether the page
// reaches the tail, and whether the stream is closed there.
func setPosition(head http.Header, page *store.Page) {
	setOffset(head, page.Info.At(page.Next))
	setAge(head, &page.Info)
	advertiseRecords(head, &page.Info)
	if page.UpToDate() {
		head[hStreamUpToDate] = yes
	}
	if page.Closed() {
		head[hStreamClosed] = yes
	}
}

// pageTag returns the page's entity tag. It consists of the incarnation (see stream.Offset), the
// byte range, and these flags:
//   - c if the stream is closed at the end of the page;
//   - m if more data follows;
//   - f and the fold's incarnation if the page begins in the fold of a State stream;
//   - n for NDJSON;
//   - o if messages get offsets;
//   - s if the page begins with the stream's snapshot;
//   - p for a private response: one that depends on a credential, so that shared caches must not
//     keep it.
//
// The flags are needed because a cache keeps serving its stored headers for as long as the tag
// matches. So the tag must change whenever those headers would, for example when the page is no
// longer at the tail or no longer public.
func pageTag(page *store.Page, q *query) string {
	tag := make([]byte, 0, 64)
	tag = append(tag, '"')
	tag = strconv.AppendUint(tag, page.Info.CurrentIncarnation(), 10)
	tag = append(tag, ':')
	tag = strconv.AppendUint(tag, page.From, 10)
	tag = append(tag, ':')
	tag = strconv.AppendUint(tag, page.Next, 10)
	switch {
	case page.Closed():
		tag = append(tag, ":c"...)
	case !page.UpToDate():
		tag = append(tag, ":m"...)
	}
	if page.Info.Folded {
		tag = strconv.AppendUint(append(tag, ":f"...), page.Info.Fold.ID, 10)
	}
	if page.Info.JSON && q.lines {
		tag = append(tag, ":n"...)
	}
	if page.Offsets {
		tag = append(tag, ":o"...)
	}
	if page.Prepended() {
		tag = append(tag, ":s"...)
	}
	if q.grant.Private {
		tag = append(tag, ":p"...)
	}
	return string(append(tag, '"'))
}

// hRetainedOffset names the response header that gives the earliest offset that a stream retains.
const hRetainedOffset = "Stream-Retained-Offset"

func setRetainedOffset(head http.Header, info *stream.Info) {
	head[hRetainedOffset] = []string{info.Written(info.First).String()}
}

// describeStart sets Stream-Retained-Offset for a read from offset -1. Such a read starts at the
// earliest retained offset, so the header tells the client where the response begins. Other reads
// do not get the header. Their responses may be cached, and a later trim would make the cached
// header wrong.
//
// It also names the snapshot with which a page begins, and says whether its messages get offsets.
func describeStart(head http.Header, page *store.Page, q *query) {
	if q.earliest() {
		setRetainedOffset(head, &page.Info)
		describeFold(head, &page.Info)
	}
	if page.Prepended() {
		setSnapshot(head, &page.Info)
	}
	if page.Offsets {
		advertise(head, TokenOffsets)
	}
}

// earliest reports whether q starts at the stream's earliest retained offset. A client asks for
// that with offset=-1, or by giving no start at all.
func (q *query) earliest() bool { return !q.explicit && !q.now && q.records.by == byOffset }

// relative reports whether the start of q depends on what the stream still retains. After a trim,
// such a read simply starts later. Two kinds of read are relative:
//   - A read from the earliest retained offset (offset=-1).
//   - A read of the last records (tail_records), unless an SSE client has reconnected at a fixed
//     offset (Last-Event-ID).
func (q *query) relative() bool { return q.earliest() || q.records.by == fromTail && !q.explicit }

// retryAfterTrim runs a read by calling serve. A concurrent trim may remove the data at which the
// read starts. retryAfterTrim then retries the read, provided that it may start later (see
// query.relative). It returns the error instead in two cases:
//   - Retries fail although there was no further trim (see store.Restart).
//   - The read is from offset -1, and the stream has a snapshot. The snapshot replaces the trimmed
//     data, so the client should not skip it. The error response points the client to the snapshot.
//
// It retries any read after store.ErrReplaced, and once after store.ErrFoldLost.
//
// serve gets the stream's current state after a trim, and otherwise nil. If serve returns an error,
// it must not have written a response.
func (h *readHandler) retryAfterTrim(r *http.Request, q *query, serve func(current *stream.Info) error) error {
	err := serve(nil)
	if errors.Is(err, store.ErrFoldLost) {
		err = serve(nil)
	}
	overtaken := func() bool { return errors.Is(err, store.ErrReplaced) || isTrimmed(err) && q.relative() }
	if !overtaken() {
		return err
	}
	failed := store.Restart(r.Context(), h.present, q.target.name, func(info *stream.Info) bool {
		if isTrimmed(err) && q.earliest() && info.Snapshot != nil {
			return false
		}
		err = serve(info)
		return overtaken()
	})
	if isTrimmed(err) && q.earliest() {
		// Report the trim even if the lookup failed: an edge may know it from a checkpoint while no
		// node is reachable.
		return err
	}
	return cmp.Or(failed, err)
}

// wantsLines reports whether an Accept header prefers JSON messages as lines (NDJSON) to an array.
// A wildcard such as */* does not count as asking for NDJSON, because most clients send one and
// expect an array.
func wantsLines(accept []string) bool {
	if len(accept) == 0 {
		return false
	}
	weights := weightsOf(accept)
	return weights[typeLines] > weights["application/json"]
}
