package httpapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"ursula/core/store"
	"ursula/core/stream"
)

// bootstrapTries limits the attempts at a bootstrap while the stream's start stays the same. The count restarts
// whenever a new snapshot, a trim or a new stream of the same name changes the start.
const bootstrapTries = 3

// bootstrap holds the data that a new client of a stream needs: its snapshot, and the messages after it.
type bootstrap struct {
	info     stream.Info
	snapshot *store.Page // nil if there is none
	updates  *store.Page
	mem      reservation // memory of the pages' current pieces and of the buffer
}

// size is the number of bytes in all parts.
func (b *bootstrap) size() uint64 {
	size := b.updates.Next - b.updates.From
	if b.snapshot != nil {
		size += b.info.Snapshot.Size
	}
	return size
}

// buffer is the size of the buffer for the response.
func (b *bootstrap) buffer() int64 { return min(int64(b.size())+multipartOverhead, multipartBuffer) }

// release releases both pages and their memory.
func (b *bootstrap) release() {
	b.snapshot.Release()
	b.updates.Release()
	b.mem.release()
}

// bootstrapHandler serves bootstrap requests.
type bootstrapHandler struct {
	auth       authorizer
	present    store.Reader
	responses  *memory
	pieceBytes int64
	advisor    *resumeAdvisor
	ids        identities
	errs       errorWriter
}

// serve serves a stream's snapshot and all messages after it, each as a part of one response.
func (h *bootstrapHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodGet {
		return notAllowed(w, "GET, OPTIONS")
	}
	return h.auth.grantedRead(w, r, &t, func(w http.ResponseWriter) error {
		b, err := h.findBootstrap(r, t)
		if err != nil {
			h.advisor.suggestBootstrap(w, r, t, err)
			return err
		}
		defer b.release()
		return h.writeBootstrap(w, r, b)
	})
}

func (h *bootstrapHandler) findBootstrap(r *http.Request, t target) (b *bootstrap, err error) {
	var last stream.Info
	for tries := 0; tries < bootstrapTries && r.Context().Err() == nil; tries++ {
		b = &bootstrap{mem: reservation{memory: h.responses, client: t.client}}
		if err = h.tryBootstrap(r, t.name, b); err == nil {
			return b, nil
		}
		b.release()
		if !errors.Is(err, errNoSnapshot) && !errors.Is(err, stream.ErrTrimmed) && !errors.Is(err, stream.ErrForeignOffset) {
			break
		}
		if !sameStart(&b.info, &last) {
			last, tries = b.info, 0
		}
	}
	return nil, cmp.Or(r.Context().Err(), err)
}

// sameStart reports whether bootstraps of the two stream states would start at the same snapshot or offset.
func sameStart(a, b *stream.Info) bool {
	if a.Snapshot != nil && b.Snapshot != nil {
		return a.Snapshot.ID == b.Snapshot.ID
	}
	return a.Snapshot == b.Snapshot && a.ID == b.ID && a.First == b.First
}

// tryBootstrap fills b, which the caller releases, also after an error.
func (h *bootstrapHandler) tryBootstrap(r *http.Request, name stream.Name, b *bootstrap) (err error) {
	if b.info, err = h.present.Head(r.Context(), name); err != nil {
		return err
	}
	from := b.info.At(b.info.First)
	if query := r.URL.Query(); query.Has("after") { // the client has everything up to there, and needs no snapshot
		b.info.Snapshot = nil
		if from, err = stream.ParseOffset(query.Get("after")); err != nil {
			return err
		}
	}
	if b.info.Snapshot != nil {
		from = b.info.At(b.info.Snapshot.At)
		if b.snapshot, err = snapshotPage(r.Context(), h.present, &b.info); err != nil {
			return err
		}
	}
	b.updates, err = h.present.Read(r.Context(), name, store.ReadRequest{
		From: from, Max: stream.MaxOffset, Records: !b.info.JSON,
	})
	if err != nil {
		return err
	}
	return h.loadBootstrap(r.Context(), b)
}

// loadBootstrap reserves memory and reads the first piece of each page. Nothing has been sent yet, so the bootstrap
// can be retried after an error.
func (h *bootstrapHandler) loadBootstrap(ctx context.Context, b *bootstrap) error {
	updates := int64(b.updates.Next - b.updates.From)
	snapshot := int64(b.size()) - updates
	b.mem.isLarge = b.size() > smallBody
	if err := b.mem.growTo(ctx, min(snapshot, h.pieceBytes)+min(updates, h.pieceBytes)+b.buffer()); err != nil {
		return err
	}
	if b.snapshot != nil {
		switch err := b.snapshot.Advance(ctx); {
		case errors.Is(err, stream.ErrNotFound):
			return errNoSnapshot
		case err != nil && err != io.EOF:
			return err
		}
	}
	if err := b.updates.Advance(ctx); err != io.EOF {
		return err
	}
	return nil
}

// writeBootstrap writes a bootstrap piece by piece. It holds at most two pieces in memory, however long the history
// is.
func (h *bootstrapHandler) writeBootstrap(w http.ResponseWriter, r *http.Request, b *bootstrap) error {
	parts := newMultipartWriter(w, r, &b.mem, int(b.buffer()))
	defer parts.client.finish(&b.mem)
	head := w.Header()
	setContentType(head, "multipart/mixed; boundary="+parts.Boundary())
	setPosition(head, b.updates)
	setRetained(head, &b.updates.Info)
	h.ids.describeCreation(head, &b.updates.Info)
	head["Cache-Control"] = noStore
	head[hStreamUpToDate] = boolean(b.updates.UpToDate())
	head[hSnapshotOffset] = []string{"-1"}
	setSnapshot(head, &b.info)
	w.WriteHeader(http.StatusOK)
	if err := parts.bootstrap(r, b); err != nil {
		h.errs.abort(r, err)
	}
	return nil
}

// bootstrap writes the parts.
func (p *multipartWriter) bootstrap(r *http.Request, b *bootstrap) error {
	contentType := stream.DefaultContentType
	if b.snapshot != nil {
		contentType = b.snapshot.Info.ContentType
	}
	p.begin(contentType)
	if b.snapshot != nil {
		if err := p.page(r, b.snapshot, func(piece *store.Piece) { p.write(piece.Parts) }); err != nil {
			return err
		}
	}
	p.end()
	p.contentType = b.updates.Info.ContentType
	at, add := b.updates.From, p.binary
	if b.updates.Info.JSON {
		add = p.json
	}
	err := p.page(r, b.updates, func(piece *store.Piece) {
		add(piece, at)
		at += piece.Size()
	})
	if err != nil {
		return err
	}
	p.end()
	return p.close()
}

// page calls add for each piece of a page, starting with the piece that is already loaded.
func (p *multipartWriter) page(r *http.Request, page *store.Page, add func(*store.Piece)) error {
	for {
		if add(&page.Piece); p.err != nil {
			return p.err
		}
		switch err := page.Advance(r.Context()); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}
