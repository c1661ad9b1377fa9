package httpapi

import (
	"errors"
	"net/http"
	"slices"

	"ursula/core/awareness"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// yjsError wraps an error whose problem document needs the JSON field "error" of the Yjs protocol.
type yjsError struct{ error }

// Unwrap returns the marked error.
func (e yjsError) Unwrap() error { return e.error }

// markDocumentError wraps err in a yjsError if the request is for a stream in a bucket with the
// setting "yjs". Unauthorized clients must not learn that setting, so access errors are always
// wrapped, and errors for hidden streams never are.
//
// It fetches uncached settings only if the error is for missing or trimmed data, and never for a
// POST: event loops write the errors of appends, and must not block.
func markDocumentError(settings configured.Settings, r *http.Request, err error) error {
	t, invalid := parseTarget(r.URL)
	if _, hidden := errors.AsType[hiddenError](err); hidden || invalid != nil || t.name == "" || t.part != "" {
		return err
	}
	if isAccessError(err) {
		return yjsError{err}
	}
	found, _ := settings.Cached(t.bucket)
	if r.Method != http.MethodPost && (errors.Is(err, stream.ErrNotFound) || errors.Is(err, store.ErrSnapshotNotFound) || isTrimmed(err)) {
		if current, failed := settings.Find(r.Context(), t.name); failed == nil {
			found = current
		}
	}
	if found.Yjs {
		return yjsError{err}
	}
	return err
}

// isAccessError reports whether err comes from the access policy, or from a check that runs before
// it.
func isAccessError(err error) bool {
	refusals := [...]error{access.ErrUnauthenticated, access.ErrDenied, access.ErrThrottled, access.ErrUnverifiable, errOrigin, errMethod, errDraining}
	return slices.ContainsFunc(refusals[:], func(refusal error) bool { return errors.Is(err, refusal) })
}

// withYjsMember adds the member "error" to the problem document of a yjsError.
func withYjsMember(p problem.Problem, err error) problem.Problem {
	if _, ok := errors.AsType[yjsError](err); ok {
		p.Extra = map[string]any{"error": map[string]string{"code": yjsCode(p.Status, err), "message": p.Detail}}
	}
	return p
}

func yjsCode(status int, err error) string {
	switch {
	case errors.Is(err, awareness.ErrUnknown):
		return "STREAM_NOT_FOUND"
	case errors.Is(err, store.ErrSnapshotNotFound):
		return "SNAPSHOT_NOT_FOUND"
	case status == http.StatusNotFound || errors.Is(err, stream.ErrGone):
		return "DOCUMENT_NOT_FOUND"
	case status == http.StatusGone:
		return "OFFSET_EXPIRED"
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return "UNAUTHORIZED"
	case status == http.StatusTooManyRequests:
		return "RATE_LIMITED"
	case status >= http.StatusInternalServerError:
		return "INTERNAL_ERROR"
	}
	return "INVALID_REQUEST"
}
