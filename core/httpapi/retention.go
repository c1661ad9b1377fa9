package httpapi

import (
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

// retentionHandler trims streams.
type retentionHandler struct {
	auth    authorizer
	writer  store.Writer
	present store.Reader
	locator *locator
}

// serve serves a PUT that trims a stream. The URL names the first offset or record to keep.
func (h *retentionHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	if r.Method != http.MethodPut {
		return notAllowed(w, "PUT, OPTIONS")
	}
	return h.auth.granted(r, access.Delete, &t, func() error {
		info, at, err := h.locator.position(r, t)
		if err != nil {
			return err
		}
		if _, err = h.writer.Change(r.Context(), &stream.Command{Op: stream.OpTrim, Name: t.name, ID: info.ID, Position: at}); err != nil {
			return err
		}
		// The trim has succeeded even if this read fails.
		if info, err = h.present.Head(r.Context(), t.name); err == nil {
			describeRetained(w.Header(), &info)
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})
}
