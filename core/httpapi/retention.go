package httpapi

import (
	"errors"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// serveRetention serves PUT of a stream's first retained offset, which deletes what lies before.
func (h *Handler) serveRetention(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodPut {
		return notAllowed(w, "PUT, OPTIONS")
	}
	return h.granted(r, access.Delete, &t, func() error {
		info, at, err := h.position(r, t)
		if err != nil {
			return err
		}
		if _, err = h.opts.Writer.Change(r.Context(), &stream.Command{Op: stream.OpTrim, Name: t.name, ID: info.ID, Position: at}); err != nil {
			return err
		}
		if info, err = h.opts.Present.Head(r.Context(), t.name); err == nil { // otherwise it is done all the same
			describeRetained(w.Header(), &info)
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})
}

// position returns a stream, and the position of the offset, or the record, that a subresource's URL names.
func (h *Handler) position(r *http.Request, t target) (info stream.Info, at uint64, err error) {
	if record := r.URL.Query().Get("record"); t.at == "" && record != "" {
		return h.positionOfRecord(r, t, record)
	}
	offset, err := stream.ParseOffset(t.at)
	if err != nil {
		return info, 0, err
	}
	if info, err = h.opts.Present.Head(r.Context(), t.name); err != nil {
		return info, 0, err
	}
	return info, info.Resolve(offset).Position, info.Check(offset)
}

func (h *Handler) positionOfRecord(r *http.Request, t target, record string) (info stream.Info, at uint64, err error) {
	n, err := number(record, "record")
	if err != nil {
		return info, 0, err
	}
	info, err = h.opts.Present.Head(r.Context(), t.name)
	switch {
	case err != nil:
		return info, 0, err
	case !info.Counted:
		return info, 0, stream.ErrUncounted
	case n < info.FirstRecord:
		return info, 0, stream.ErrTrimmed
	}
	at, err = h.opts.Records.Seek(r.Context(), &info, stream.Seek{Number: n})
	return info, at, err
}

// suggestBootstrap tells a client that reads what the stream no longer retains where to go on: at a snapshot and what follows
// it, or at the earliest retained offset.
func (h *Handler) suggestBootstrap(w http.ResponseWriter, r *http.Request, t target, err error) {
	if !isTrimmed(err) {
		return
	}
	info, failed := h.opts.Present.Head(r.Context(), t.name)
	if failed != nil {
		return
	}
	head := w.Header()
	setSnapshot(head, &info)
	describeRetained(head, &info)
	explainTrimmed(head, err, info.At(info.First))
	head["Link"] = []string{"<" + h.publicBase(r) + t.subresource(partBootstrap, "", tokenQuery(r)) + `>; rel="alternate"`}
}

// explainTrimmed says which offset is the earliest one that the stream retains, if err is about that.
func explainTrimmed(head http.Header, err error, first stream.Offset) {
	if isTrimmed(err) {
		head["Cache-Control"] = noStore
		setOffset(head, first)
	}
}

// isTrimmed reports whether a client asked for an offset or a record that the stream no longer retains.
func isTrimmed(err error) bool {
	return errors.Is(err, stream.ErrTrimmed) || errors.Is(err, errTrimmed)
}
