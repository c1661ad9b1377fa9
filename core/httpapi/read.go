package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

// head serves HEAD.
func (h *Handler) head(w http.ResponseWriter, r *http.Request, t target) error {
	info, err := h.opts.Reader.Head(r.Context(), t.name)
	if err != nil {
		return err
	}
	head := w.Header()
	setContentType(head, info.ContentType)
	head["Cache-Control"] = noStore
	setOffset(head, info.At(info.Tail))
	setAge(head, &info)
	if info.Closed {
		head[hStreamClosed] = yes
	}
	setExpiry(head, info.Expiry)
	h.describeCreation(head, &info)
	describeHistory(head, &info)
	setSnapshot(head, &info)
	status, err := headStatus(w, r, &info)
	if err == nil {
		w.WriteHeader(status)
	}
	return err
}

// setAge says how old an answer is that no node vouches for now.
func setAge(head http.Header, info *stream.Info) {
	if info.Age > 0 {
		setUint(head, "Age", uint64(info.Age))
	}
}

func setExpiry(head http.Header, expiry stream.Expiry) {
	switch {
	case expiry.ExpiresAt != 0:
		at := time.UnixMilli(expiry.ExpiresAt).UTC()
		head[hStreamExpiresAt] = []string{at.Format("2006-01-02T15:04:05.999Z07:00")}
	case expiry.TTL >= 0:
		setUint(head, hStreamTTL, uint64(expiry.TTL))
	}
}

// delete serves DELETE.
func (h *Handler) delete(w http.ResponseWriter, r *http.Request, t target) error {
	condition, err := ifMatch(r.Header)
	if err != nil {
		return err
	}
	identity, err := parseIdentity(r.Header, hIdentityMatch)
	if err != nil {
		return err
	}
	if condition != nil || identity != "" {
		h.deleteIf(w, r, &stream.Command{Op: stream.OpDelete, Name: t.name, If: condition, Identity: identity})
		return nil
	}
	if err := h.opts.Writer.Delete(r.Context(), t.name); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// get serves GET, and ends the grant with the response.
func (h *Handler) get(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) error {
	err := h.read(w, r, t, grant)
	h.suggestBootstrap(w, r, t, err)
	return h.suggestResume(w, r, t, err)
}

// read serves GET.
func (h *Handler) read(w http.ResponseWriter, r *http.Request, t target, grant access.Grant) (err error) {
	q, err := parseQuery(r.URL.RawQuery)
	defer func() {
		if err != nil || q.mode != events { // a live reader may outlast this call, and ends the grant itself
			grant.End()
		}
	}()
	if err == nil && q.mode != catchUp {
		var streams *liveStreams
		streams, err = takeLiveStream(w, r)
		defer streams.release() // over HTTP/2, a live read ends before its handler
		if err == nil {
			err = h.admitLive(r.Context(), &grant)
		}
	}
	if err != nil {
		return err
	}
	q.target, q.grant, q.lines = t, grant, wantsLines(r.Header["Accept"])
	return h.followRetention(r, &q, func(current *stream.Info) error { return h.readOnce(w, r, &q, current) })
}

// readOnce makes one attempt at a GET in any of its three modes. current is as in followRetention.
func (h *Handler) readOnce(w http.ResponseWriter, r *http.Request, q *query, current *stream.Info) error {
	name := q.target.name
	if q.records.by != byOffset {
		if err := h.findRecord(r.Context(), name, q, r.Header, current); err != nil {
			return err
		}
	}
	switch q.mode {
	case events:
		return h.events(w, r, name, q)
	case longPoll:
		return h.longPoll(w, r, name, q)
	}
	w, stop := untilRevoked(w, q.grant, nil)
	defer stop()
	return h.catchUp(w, r, name, q)
}

// catchUp serves a GET without live mode: a page up to the tail, PageBytes or the client's limit.
func (h *Handler) catchUp(w http.ResponseWriter, r *http.Request, name stream.Name, q *query) error {
	most := uint64(h.opts.PageBytes)
	if q.records.by != byOffset {
		most = maxRecordPage
	}
	page, err := h.opts.Reader.Read(r.Context(), name, q.request(most))
	if err != nil {
		return err
	}
	defer page.Release()
	if err := h.checkPage(w, r, page, q); err != nil {
		return err
	}
	if q.records.by != byOffset {
		return h.writeRecords(w, r, page, q)
	}
	if known := r.Header["If-None-Match"]; len(known) > 0 && !q.now && matches(known, pageTag(page, q)) {
		h.describe(w.Header(), r, page, q)
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	room, err := h.load(r.Context(), q.grant.Client, page)
	if err != nil {
		return err
	}
	defer room.release()
	h.describe(w.Header(), r, page, q)
	h.writePage(w, r, page, &room, q.lines)
	return nil
}

// describe sets the headers of a catch-up response.
func (h *Handler) describe(head http.Header, r *http.Request, page *store.Page, q *query) {
	setPosition(head, page)
	describeStart(head, &page.Info, q)
	head["Cache-Control"] = h.cachings.of(head, q).control(q, page)
	if !q.now {
		h.setTag(head, r, page, q)
	}
}

// setTag sets the page's entity tag, a weak one for a compressed response.
func (h *Handler) setTag(head http.Header, r *http.Request, page *store.Page, q *query) {
	tag := pageTag(page, q)
	if h.isCompressible(page) {
		vary(head, byEncoding)
		if h.compresses(r, page) {
			tag = "W/" + tag
		}
	}
	if page.Info.JSON {
		vary(head, byAccept)
	}
	head["Etag"] = []string{tag}
}

// setPosition sets the headers about the page's end.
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

// pageTag returns the page's entity tag: incarnation, range, and whether the stream ends
// there or goes on, and its form. A cache keeps old headers when the tag still matches, so a page that was at
// the tail needs another tag when it is not any more, and one that everybody could read when it takes a credential.
func pageTag(page *store.Page, q *query) string {
	tag := make([]byte, 0, 64)
	tag = append(tag, '"')
	tag = strconv.AppendUint(tag, page.Info.Present(), 10)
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
	if page.Info.JSON && q.lines {
		tag = append(tag, ":n"...)
	}
	if q.grant.Private {
		tag = append(tag, ":p"...)
	}
	return string(append(tag, '"'))
}

// hRetainedOffset is the earliest offset that a stream retains.
const hRetainedOffset = "Stream-Retained-Offset"

func setRetainedOffset(head http.Header, info *stream.Info) {
	head[hRetainedOffset] = []string{info.At(info.First).String()}
}

// describeStart tells a client that reads from offset -1 where its response begins. Other reads do not get the header,
// because their responses stay in caches while retention moves.
func describeStart(head http.Header, info *stream.Info, q *query) {
	if q.earliest() {
		setRetainedOffset(head, info)
	}
}

// earliest reports whether q reads from offset -1, which is also the default.
func (q *query) earliest() bool { return !q.explicit && !q.now && q.records.by == byOffset }

// relative reports whether the start of q depends on what the stream retains.
func (q *query) relative() bool { return q.earliest() || q.records.by == fromTail && !q.explicit }

// followRetention calls serve, which returns an error only before it responds. If retention passed the start of a
// relative read between planning and reading, it calls serve again with the stream's current state; the first call gets nil.
// Every further attempt requires another trim.
func (h *Handler) followRetention(r *http.Request, q *query, serve func(current *stream.Info) error) error {
	var first stream.Offset
	for err := serve(nil); ; {
		if !isTrimmed(err) || !q.relative() {
			return err
		}
		info, failed := h.opts.Present.Head(r.Context(), q.target.name)
		switch {
		case failed != nil && q.earliest(): // without nodes, the object store's 410 stands
			return err
		case failed != nil:
			return failed
		case q.earliest() && info.Snapshot != nil, info.At(info.First) == first:
			return err
		}
		first = info.At(info.First)
		err = serve(&info)
	}
}

// goneOffsetError is stream.ErrForeignOffset with the offset at which the client can resume.
type goneOffsetError struct{ resume stream.Offset }

func (e goneOffsetError) Error() string {
	return fmt.Sprintf("offset is of another stream, such as a deleted one of the same name, or of data that a restore lost; "+
		"discard what you read after offset %s and resume there", e.resume)
}

// Unwrap returns the sentinel.
func (goneOffsetError) Unwrap() error { return stream.ErrForeignOffset }

// suggestResume tells a client whose offset is not one of the stream where to resume. It returns the
// error to respond with.
func (h *Handler) suggestResume(w http.ResponseWriter, r *http.Request, t target, err error) error {
	if !errors.Is(err, stream.ErrForeignOffset) {
		return err
	}
	q, failed := parseQuery(r.URL.RawQuery)
	if failed != nil || q.mode == events && q.resume(r.Header) != nil {
		return err
	}
	info, failed := h.opts.Present.Head(r.Context(), t.name)
	if failed != nil {
		return err
	}
	resume := info.Resume(q.from)
	setOffset(w.Header(), resume)
	return goneOffsetError{resume}
}

// wantsLines reports whether an Accept header prefers JSON messages as lines (NDJSON) to an array. It has to name
// them: most clients accept everything.
func wantsLines(accept []string) bool {
	if len(accept) == 0 {
		return false
	}
	weights := weightsOf(accept)
	return weights[typeLines] > weights["application/json"]
}

// lines writes the messages of a JSON stream as lines, piece by piece.
type lines struct {
	out  []byte
	held bool // the last piece ended with a comma, which may end a message
}

// add returns the lines in parts. The result is valid until the next call.
func (l *lines) add(parts [][]byte) [][]byte {
	l.out = l.out[:0]
	for _, part := range parts {
		if len(part) == 0 { // a page begins with one if it begins where a part of memory does
			continue
		}
		if l.held && part[0] != '\n' {
			l.out = append(l.out, ',')
		}
		if l.held = part[len(part)-1] == ','; l.held {
			part = part[:len(part)-1]
		}
		l.out = stream.AppendLines(l.out, part)
	}
	return [][]byte{l.out}
}
