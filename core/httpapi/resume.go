package httpapi

import (
	"errors"
	"fmt"
	"net/http"

	"ursula/core/stream"
)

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
