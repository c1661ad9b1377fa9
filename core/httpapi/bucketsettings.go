package httpapi

import (
	"bytes"
	"net/http"

	"ursula/core/store/namespace"
)

// maxSettings bounds the bytes of a bucket's settings.
const maxSettings = 4 << 10

// settingsPatch reads the body of a request, a JSON merge patch of settings.
func (h *Handler) settingsPatch(r *http.Request) ([]byte, error) {
	b := h.newBody()
	defer b.release(true)
	err := b.read(r, maxSettings)
	return bytes.Clone(b.data), err
}

// createBucket makes a bucket, with the settings in the body if there is one.
func (h *Handler) createBucket(w http.ResponseWriter, r *http.Request, t target) error {
	patch, err := h.settingsPatch(r)
	if err != nil {
		return err
	}
	var settings namespace.Settings
	if len(patch) > 0 {
		settings, err = settings.Merge(patch)
	}
	if err == nil {
		err = h.opts.Buckets.Create(r.Context(), t.bucket, settings)
	}
	if err == nil {
		w.Header()["Location"] = []string{h.publicBase(r) + t.url}
		w.WriteHeader(http.StatusCreated)
	}
	return err
}

// configureBucket changes the settings that the body names, and answers with all of them.
func (h *Handler) configureBucket(w http.ResponseWriter, r *http.Request, t target) error {
	patch, err := h.settingsPatch(r)
	if err != nil {
		return err
	}
	now, err := h.opts.Buckets.Configure(r.Context(), t.bucket, patch)
	if err != nil {
		return err
	}
	return writeJSON(w, now)
}
