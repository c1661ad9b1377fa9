package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"ursula/core/base/buffer"
	"ursula/core/store"
	"ursula/core/stream"
)

// bootstrap holds the content of a bootstrap response, which gives a new reader of a stream its
// snapshot, and the messages after it.
type bootstrap struct {
	info     stream.Info
	snapshot *store.Page // nil if there is none
	updates  *store.Page
	mayZip   bool // the response is compressed if isCompressible
	// mem reserves memory for one store.Piece of each of the two pages, and for the buffers.
	mem reservation
}

// size returns the combined size of the snapshot and the messages, in bytes.
func (b *bootstrap) size() uint64 {
	size := b.updates.Next - b.updates.From
	if b.snapshot != nil {
		size += b.info.Snapshot.Size
	}
	return size
}

// buffer returns the size of the write buffer for the multipart response.
func (b *bootstrap) buffer() int64 { return min(int64(b.size())+multipartOverhead, multipartBuffer) }

// buffers returns the memory of the write buffer, and of its compressed form.
func (b *bootstrap) buffers() int64 {
	if b.mayZip {
		return 2 * b.buffer()
	}
	return b.buffer()
}

// updatesMemory returns the memory that a piece of the messages needs.
func (b *bootstrap) updatesMemory(pieceBytes int64) int64 {
	const endBytes = 8 // an element of store.Piece.Ends
	size := min(int64(b.updates.Next-b.updates.From), pieceBytes)
	switch {
	case b.updates.Offsets:
		return offsetsMemoryFactor * size
	case !b.updates.Info.JSON:
		return size + endBytes*min(size, store.MaxPieceEnds)
	}
	return size
}

// isCompressible reports whether the response is worth compressing: it is either text above
// minCompressed, or its messages are so small that multipart framing adds more than an eighth. The
// framing is estimated from the loaded piece.
func (b *bootstrap) isCompressible() bool {
	if stream.IsText(b.updates.Info.ContentType) && b.size() > minCompressed {
		return true
	}
	return uint64(len(b.updates.Ends))*partFraming > max(minCompressed, b.updates.Size()/8)
}

func (b *bootstrap) release() {
	b.snapshot.Release()
	b.updates.Release()
	b.mem.release()
}

// bootstrapHandler serves GET {stream}/bootstrap, which returns a stream's snapshot and the
// messages after it.
type bootstrapHandler struct {
	auth         authorizer
	present      store.Reader
	responses    *memory
	pieceBytes   int64
	uncompressed bool
	buffers      *buffer.Pool
	advisor      *resumeAdvisor
	errs         errorWriter
}

// serve serves a stream's snapshot and all messages after it, as the parts of one multipart
// response.
func (h *bootstrapHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodGet {
		return notAllowed(w, "GET, OPTIONS")
	}
	return h.auth.grantedRead(w, r, &t, func(w http.ResponseWriter) error {
		form, err := parseBootstrapForm(r.URL.Query())
		if err != nil {
			return err
		}
		b, err := h.findBootstrap(r, t, form.gzip && !h.uncompressed)
		if err != nil {
			h.advisor.suggestBootstrap(w, r, t, err)
			return err
		}
		defer b.release()
		return h.writeBootstrap(w, r, b, form)
	})
}

// The parameters that select a bootstrapForm.
const (
	formatParameter   = "bootstrap_format"
	messagesParameter = "bootstrap_messages"
)

// bootstrapForm is how a client wants a bootstrap to be encoded.
type bootstrapForm struct {
	// gzip selects application/gzip. Proxies may decode a Content-Encoding, but leave this intact.
	gzip  bool
	lines bool // send JSON messages as the lines of one part
}

// parseBootstrapForm reads the parameters that select the compression and the layout of messages.
func parseBootstrapForm(query url.Values) (bootstrapForm, error) {
	gzip, formatErr := hasOption(query, formatParameter, "gzip")
	lines, messagesErr := hasOption(query, messagesParameter, "lines")
	return bootstrapForm{gzip, lines}, cmp.Or(formatErr, messagesErr)
}

// hasOption reports whether a query has a parameter that can have only one value.
func hasOption(query url.Values, name, want string) (bool, error) {
	value, given := query.Get(name), query.Has(name)
	if given && value != want {
		return false, fmt.Errorf("%w: %s is %.40q, want %s", errParameter, name, value, want)
	}
	return given, nil
}

func (h *bootstrapHandler) findBootstrap(r *http.Request, t target, mayZip bool) (b *bootstrap, err error) {
	failed := store.Restart(r.Context(), h.present, t.name, func(info *stream.Info) bool {
		b = &bootstrap{info: *info, mayZip: mayZip, mem: reservation{memory: h.responses, client: t.client}}
		if err = h.tryBootstrap(r, t.name, b); err != nil {
			b.release()
		}
		return errors.Is(err, store.ErrSnapshotNotFound) || errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrForeignOffset) ||
			errors.Is(err, stream.ErrNotFound) || errors.Is(err, store.ErrReplaced)
	})
	if failed != nil || err != nil {
		return nil, cmp.Or(r.Context().Err(), failed, err)
	}
	return b, nil
}

// tryBootstrap makes one attempt to fill b from b.info: it opens a page for the stream's snapshot,
// and a page for the messages after it. There is no snapshot page if the stream has no snapshot, or
// if the request has the parameter "after". The caller must release b, even after an error.
func (h *bootstrapHandler) tryBootstrap(r *http.Request, name stream.Name, b *bootstrap) (err error) {
	from := b.info.At(b.info.First)
	if query := r.URL.Query(); query.Has("after") {
		// The client already has the data up to that offset, and needs no snapshot.
		b.info.Snapshot = nil
		if from, err = stream.ParseOffset(query.Get("after")); err != nil {
			return err
		}
	}
	if b.info.Snapshot != nil {
		from = b.info.At(b.info.Snapshot.At)
		if b.snapshot, err = store.ReadSnapshot(r.Context(), h.present, &b.info); err != nil {
			return err
		}
	}
	b.updates, err = store.ReadIncarnation(r.Context(), h.present, name, b.info.ID, store.ReadRequest{
		From: from, Max: stream.MaxOffset, Records: !b.info.JSON,
	})
	if err != nil {
		return err
	}
	return h.loadBootstrap(r.Context(), b)
}

// loadBootstrap reserves memory for the response, and reads the first piece of the snapshot and of
// the messages. It runs before anything is sent to the client, so the caller can start over after
// an error.
func (h *bootstrapHandler) loadBootstrap(ctx context.Context, b *bootstrap) error {
	updates := int64(b.updates.Next - b.updates.From)
	snapshot := int64(b.size()) - updates
	b.mem.isLarge = b.size() > smallBody
	if err := b.mem.growTo(ctx, min(snapshot, h.pieceBytes)+b.updatesMemory(h.pieceBytes)+b.buffers()); err != nil {
		return err
	}
	if b.snapshot == nil || b.snapshot.Loaded() || b.updates.Loaded() {
		// A goroutine would gain nothing.
		if err := b.loadSnapshot(ctx); err != nil {
			return err
		}
		return b.loadUpdates(ctx)
	}
	// Both may be in the object store, so neither waits for the other.
	loaded := make(chan error, 1)
	go func() { loaded <- b.loadUpdates(ctx) }()
	return cmp.Or(b.loadSnapshot(ctx), <-loaded)
}

// loadSnapshot reads the first piece of the snapshot, if there is one.
func (b *bootstrap) loadSnapshot(ctx context.Context) error {
	if b.snapshot == nil {
		return nil
	}
	if err := b.snapshot.Advance(ctx); err != io.EOF {
		return err
	}
	return nil
}

// loadUpdates reads the first piece of the messages.
func (b *bootstrap) loadUpdates(ctx context.Context) error {
	if err := b.updates.Advance(ctx); err != io.EOF {
		return err
	}
	return nil
}

// writeBootstrap sends the snapshot and the messages after it as a multipart response. It streams
// both, so it holds at most two pieces in memory, however long the stream is.
func (h *bootstrapHandler) writeBootstrap(w http.ResponseWriter, r *http.Request, b *bootstrap, form bootstrapForm) error {
	head := w.Header()
	compress := b.mayZip && b.isCompressible()
	parts := newMultipartWriter(w, r, &b.mem, h.buffers, int(b.buffer()), compress)
	defer parts.client.finish(&b.mem)
	setContentType(head, "multipart/mixed; boundary="+parts.boundary)
	if compress {
		setContentType(head, "application/gzip")
	}
	setPosition(head, b.updates)
	setRetained(head, &b.updates.Info)
	describeCreation(head, &b.updates.Info)
	head["Cache-Control"] = noStore
	head[hStreamUpToDate] = boolean(b.updates.UpToDate())
	head[hSnapshotOffset] = []string{"-1"}
	setSnapshot(head, &b.info)
	w.WriteHeader(http.StatusOK)
	if err := parts.bootstrap(r, b, form.lines); err != nil {
		h.errs.abort(r, err)
	}
	return nil
}

// bootstrap writes the multipart body: first the snapshot, or an empty part if there is none, and
// then one part for each message. With asLines, all JSON messages share one part.
func (p *multipartWriter) bootstrap(r *http.Request, b *bootstrap, asLines bool) error {
	contentType := stream.DefaultContentType
	if b.snapshot != nil {
		contentType = b.snapshot.Info.ContentType
	}
	p.describe(contentType, "")
	p.beginFirst()
	if b.snapshot != nil {
		err := p.page(r, b.snapshot, func(piece *store.Piece) {
			for _, part := range piece.Parts {
				p.write(part)
			}
		})
		if err != nil {
			return err
		}
	}
	p.end()
	if asLines && b.updates.Info.JSON {
		p.describeLines()
	} else {
		p.describe(b.updates.Info.ContentType, "")
	}
	at, offsets := b.updates.From, newOffsetAdder(b.updates)
	err := p.page(r, b.updates, func(piece *store.Piece) {
		switch {
		case offsets != nil:
			p.err = cmp.Or(p.err, offsets.reserve(r.Context(), &b.mem, b.buffers(), offsetsMemoryFactor))
			if p.err == nil {
				converted := offsets.add()
				piece.Release()
				p.json(converted)
			}
		case b.updates.Info.JSON:
			p.json(piece.Parts)
		default:
			p.binary(piece, at)
			at += piece.Size()
		}
	})
	if err != nil {
		return err
	}
	return p.close()
}

// page calls add for each piece of a page. The first piece is already in memory; the others are
// loaded one at a time.
func (p *multipartWriter) page(r *http.Request, page *store.Page, add func(*store.Piece)) error {
	for {
		add(&page.Piece)
		if p.err != nil {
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
