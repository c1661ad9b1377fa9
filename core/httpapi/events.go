package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"unicode/utf8"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// events serves a GET in SSE mode. An error before the first byte has its status; after
// that the connection is closed, and the client's next request gets the error. It ends the grant
// unless it returns an error.
func (h *Handler) events(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) error {
	f, page, err := h.openReader(w, r, name, q)
	if err != nil {
		return err
	}
	if f == nil {
		q.grant.End()
		return nil
	}
	h.beginLive()
	eventHeaders(w.Header(), h.cachings.of(w.Header(), q).events, f.encoding, page)
	describeStart(w.Header(), &page.Info, q)
	f.describeData(w.Header())
	h.serveEvents(w, r, f, page)
	return nil
}

// openReader returns a live reader with its first page. It returns nil with an error, or if
// it has responded, because there are no more events.
func (h *Handler) openReader(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) (*liveReader, *store.Page, error) {
	if err := q.resume(r.Header); err != nil {
		return nil, nil, err
	}
	watch, err := h.opts.Tails.Watch(name)
	if err != nil {
		return nil, nil, err
	}
	watch.Mark()
	q.limit = wholeCharacter(q.limit)
	if q.records.envelope {
		q.records.most = 1
	}
	page, err := h.opts.Reader.Read(r.Context(), name, q.request(store.PieceBytes))
	if err == nil && q.knowsEnd && isOver(page) {
		watch.Close()
		noMoreEvents(w, page)
		return nil, nil, nil
	}
	var room share
	if err == nil {
		if q.lines = q.lines && page.Info.JSON; q.lines {
			q.records.most = cmp.Or(q.records.most, maxInteger) // lines are encoded record by record
		}
		room, err = h.loadEvents(r.Context(), page, q.records.most)
	}
	if err != nil {
		page.Release()
		watch.Close()
		return nil, nil, err
	}
	f := &liveReader{
		h:        h,
		watch:    watch,
		name:     name,
		limit:    q.limit,
		info:     page.Info,
		present:  page.Info.Present(),
		encoding: sse.EncodingOf(page.Info.ContentType),
		room:     room,
		grant:    q.grant,
		envelope: q.records.envelope,
		lines:    q.lines,
		most:     q.records.most,
	}
	if q.records.by != byOffset {
		f.records = &sse.Records{First: page.Info.FirstRecord, Next: q.records.first}
	}
	if cursor := h.nextCursor(q.cursor, page.Next); q.cursor > 0 && cursor > h.interval() {
		f.cursor = cursor
	}
	return f, page, nil
}

// wholeCharacter returns a limit that leaves room for any character, because an event of text
// has no part of one. 0 means no limit.
func wholeCharacter(limit uint64) uint64 {
	if limit == 0 {
		return 0
	}
	return max(limit, utf8.UTFMax)
}

// isOver reports whether a page begins at the end of a closed stream.
func isOver(page *store.Page) bool { return page.Closed() && page.From == page.Next }

func eventHeaders(head http.Header, cache []string, encoding sse.Encoding, page *store.Page) {
	head["Content-Type"] = eventStream
	head["Cache-Control"] = cache
	vary(head, byLastEvent)
	head["X-Accel-Buffering"] = []string{"no"}
	if encoding == sse.Base64 {
		head[hSSEDataEncoding] = []string{"base64"}
	}
	if isOver(page) {
		setPosition(head, page)
	} else {
		advertiseRecords(head, &page.Info)
	}
}

// describeData names the content type of the data in events, after any base64 is decoded.
func (r *liveReader) describeData(head http.Header) {
	contentType := r.info.ContentType
	switch {
	case r.envelope:
		contentType = typeEnvelope
	case r.lines:
		contentType = typeLines
	}
	head[hDataContentType] = []string{contentType}
	if r.info.JSON {
		vary(head, byAccept)
	}
}

// serveEvents starts the live reader. It hijacks an HTTP/1.1 connection and returns, which frees net/http's
// memory for it. Over HTTP/2 it returns after the last event.
func (h *Handler) serveEvents(w http.ResponseWriter, r *http.Request, f *liveReader, page *store.Page) {
	if r.ProtoMajor == 1 {
		raw, err := takeOver(w, h.opts.Now())
		if err == nil {
			f.direct = raw.conn.Direct()
			f.startTimer()
			f.start(raw.watch(&h.hangups, f.hangUp), page)
			return
		}
		if !isUnsupported(err) {
			f.abandon(page)
			return
		}
	}
	w.WriteHeader(http.StatusOK)
	f.startTimer()
	defer context.AfterFunc(r.Context(), f.hangUp)()
	served := serveWire(w)
	f.start(served, page)
	served.wait(r.Context())
}
