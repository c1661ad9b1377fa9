package httpapi

import (
	"errors"
	"fmt"
	"net/http"

	"ursula/core/store"
	"ursula/core/stream"
)

// resumeAdvisor tells a client where to continue after a read has failed because of its offset. It
// does so by adding headers to the error response.
type resumeAdvisor struct {
	present store.Reader
	public  publicURL
}

// goneOffsetError is the error for an offset that belongs to another stream, such as a deleted one
// of the same name (stream.ErrForeignOffset). It adds the offset at which the client can resume.
type goneOffsetError struct{ resume stream.Offset }

func (e goneOffsetError) Error() string {
	return fmt.Sprintf("offset is of another stream, such as a deleted one of the same name, of data that a restore lost, or inside a fold; "+
		"discard what you read after offset %s and resume there", e.resume)
}

// Unwrap makes errors.Is match stream.ErrForeignOffset.
func (goneOffsetError) Unwrap() error { return stream.ErrForeignOffset }

// suggestResume handles err, the error of a read. If the read's offset does not belong to the
// stream (stream.ErrForeignOffset), it looks up the offset at which the client should resume. It
// puts that offset into a response header and into the error that it returns. If err is any other
// error, or the lookup fails, it returns err unchanged.
func (a *resumeAdvisor) suggestResume(w http.ResponseWriter, r *http.Request, t target, err error) error {
	if !errors.Is(err, stream.ErrForeignOffset) {
		return err
	}
	q, failed := parseQuery(r.URL.RawQuery)
	if failed != nil || q.mode == events && q.resume(r.Header) != nil {
		return err
	}
	info, failed := a.present.Head(r.Context(), t.name)
	if failed != nil {
		return err
	}
	resume := info.Resume(q.from)
	setOffset(w.Header(), resume)
	return goneOffsetError{resume}
}

// suggestBootstrap adds headers to the error response if err says that the client asked for trimmed
// data. They show the client two ways to go on: from the earliest retained offset, or with a
// bootstrap response, which starts with the stream's snapshot. It does nothing for other errors.
func (a *resumeAdvisor) suggestBootstrap(w http.ResponseWriter, r *http.Request, t target, err error) {
	if !isTrimmed(err) {
		return
	}
	info, failed := a.present.Head(r.Context(), t.name)
	if failed != nil {
		return
	}
	head := w.Header()
	setSnapshot(head, &info)
	describeRetained(head, &info)
	explainTrimmed(head, err, info.Beginning())
	head["Link"] = []string{"<" + a.public.base(r) + t.subresource(partBootstrap, "", tokenQuery(r)) + `>; rel="alternate"`}
}

// explainTrimmed tells a client that asked for trimmed data where it can continue. It sets
// Stream-Next-Offset to first, the earliest retained offset. It does nothing for other errors.
func explainTrimmed(head http.Header, err error, first stream.Offset) {
	if isTrimmed(err) {
		head["Cache-Control"] = noStore
		setOffset(head, first)
	}
}

// isTrimmed reports whether a client asked for an offset or a record that the stream no longer
// retains.
func isTrimmed(err error) bool {
	return errors.Is(err, stream.ErrTrimmed) || errors.Is(err, errTrimmed)
}
