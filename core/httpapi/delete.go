package httpapi

import (
	"net/http"

	"ursula/core/store"
	"ursula/core/stream"
)

type deleter struct {
	writer store.Writer
	errs   errorWriter
}

func (h *deleter) delete(w http.ResponseWriter, r *http.Request, t target) error {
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
	if err := h.writer.Delete(r.Context(), t.name); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// deleteIf serves a DELETE with an If-Match or Stream-Identity-Match header. It writes the error
// response itself, because after a failed condition that response needs headers from the command's
// result.
func (h *deleter) deleteIf(w http.ResponseWriter, r *http.Request, c *stream.Command) {
	result, err := h.writer.Change(r.Context(), c)
	if err != nil {
		h.errs.fail(w, r, err, result)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
