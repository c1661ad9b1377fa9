package control

import (
	"encoding/json"
	"net/http"
	"net/url"

	"ursula/core/subscription"
)

func (h *handler) create(w http.ResponseWriter, r *http.Request) error {
	config, scope, err := h.authorizeCreate(r)
	if err == nil {
		err = h.checkAgents(r, config)
	}
	if err != nil {
		return err
	}
	base := h.base(r)
	d, created, err := h.subscriptions.Create(r.Context(), idOf(r), base, config, scope...)
	if err != nil {
		return err
	}
	status, doc := http.StatusOK, document(d, base)
	if created && config.FromBeginning {
		doc.Start = startBeginning
	}
	if created {
		status = http.StatusCreated
		w.Header().Set("Location", base+"/subscriptions/"+url.PathEscape(r.PathValue("id")))
	}
	writeJSON(w, status, doc)
	return nil
}

func (h *handler) describe(w http.ResponseWriter, r *http.Request) error {
	d, err := h.subscriptions.Describe(r.Context(), idOf(r))
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, document(d, h.base(r)))
	return nil
}

func (h *handler) remove(w http.ResponseWriter, r *http.Request) error {
	return noContent(w, h.subscriptions.Delete(r.Context(), idOf(r)))
}

func (h *handler) addStreams(w http.ResponseWriter, r *http.Request) error {
	streams, err := h.authorizeStreams(r)
	if err != nil {
		return err
	}
	return noContent(w, h.subscriptions.AddStreams(r.Context(), idOf(r), streams))
}

// removeStream serves DELETE subscriptions/{id}/streams/{path}. The router percent-decodes {path}
// once, so a client may write the slashes in it either as "/" or as "%2F".
func (h *handler) removeStream(w http.ResponseWriter, r *http.Request) error {
	return noContent(w, h.subscriptions.RemoveStream(r.Context(), idOf(r), r.PathValue("path")))
}

func (h *handler) claim(w http.ResponseWriter, r *http.Request) error {
	var body claimRequest
	if err := readJSON(r, &body); err != nil {
		return err
	}
	claim, err := h.subscriptions.Claim(r.Context(), idOf(r), body.Worker, subscription.Terms{LeaseTTL: body.LeaseTTL, Closes: body.Closes, WakeID: body.WakeID})
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, claim)
	return nil
}

// progress is the JSON response to a worker's callback or ack request.
type progress struct {
	OK       bool `json:"ok"`
	NextWake bool `json:"next_wake"`

	Stale   []string                  `json:"stale,omitempty"`
	Streams []subscription.StreamView `json:"streams,omitzero"`
	Expired []subscription.Loss       `json:"expired,omitempty"`
	Failure *failureDocument          `json:"failure,omitempty"`
}

func (h *handler) ack(w http.ResponseWriter, r *http.Request) error {
	report, err := readReport(r)
	if err != nil {
		return err
	}
	p, err := h.subscriptions.Ack(r.Context(), idOf(r), report)
	if err != nil {
		return err
	}
	doc := progress{OK: true, NextWake: p.NextWake, Stale: p.Stale}
	doc.Expired = p.Expired
	if l := p.List; l != nil {
		doc.Streams = l.Streams
		if l.Failure != "" {
			doc.Failure = &failureDocument{Code: l.Failure, Message: l.Failure.Message()}
		}
	}
	writeJSON(w, http.StatusOK, doc)
	return nil
}

func (h *handler) callback(w http.ResponseWriter, r *http.Request) error {
	report, err := readReport(r)
	if err != nil {
		return err
	}
	next, err := h.subscriptions.Callback(r.Context(), idOf(r), report)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, progress{OK: true, NextWake: next})
	return nil
}

func (h *handler) release(w http.ResponseWriter, r *http.Request) error {
	report, err := readReport(r)
	if err != nil {
		return err
	}
	return noContent(w, h.subscriptions.Release(r.Context(), idOf(r), report))
}

func (h *handler) keys(w http.ResponseWriter, r *http.Request) error {
	set, err := h.subscriptions.Keys(r.Context(), bucketOf(r))
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/jwk-set+json")
	w.Header().Set("Cache-Control", "public, max-age=300")
	_ = json.NewEncoder(w).Encode(set) // fails only if the client has left
	return nil
}
