package control

import (
	"fmt"
	"net/http"
	"net/url"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// listDocument is a page of the list of subscriptions.
type listDocument struct {
	Subscriptions []summary `json:"subscriptions"`
	Next          string    `json:"next_cursor,omitempty"`
	More          bool      `json:"has_more"`
}

// summary is a subscription in a list. It has only the origin of a webhook, because the rest of the URL often is a secret.
type summary struct {
	ID            string    `json:"id"`
	Type          wake.Kind `json:"type"`
	Pattern       *string   `json:"pattern"`
	StreamCount   int       `json:"stream_count"`
	WebhookOrigin string    `json:"webhook_origin,omitempty"`
	WakeStream    *string   `json:"wake_stream"`
	CreatedAt     string    `json:"created_at"`
	Status        string    `json:"status"`
}

func summarise(s wake.Subscription) summary {
	full := document(subscription.Description{Subscription: s}, "")
	short := summary{
		ID: full.ID, Type: full.Type, Pattern: full.Pattern, StreamCount: s.Links,
		WakeStream: full.WakeStream, CreatedAt: full.CreatedAt, Status: full.Status,
	}
	if u, err := url.Parse(s.Config.WebhookURL); err == nil && u.Host != "" {
		short.WebhookOrigin = u.Scheme + "://" + u.Host
	}
	return short
}

// scope asks which ids the client may use.
func (h *handler) scope(r *http.Request) (subscription.Scope, error) {
	grant, err := httpapi.Ask(h.options.Access, r, access.Scope, stream.DefaultBucket+"/__ds/subscriptions")
	if err != nil {
		return nil, err
	}
	defer grant.End()
	return grant.Subscriptions, nil
}

// list serves GET subscriptions.
func (h *handler) list(w http.ResponseWriter, r *http.Request) error {
	var q subscription.Query
	var err error
	if q.Prefix, q.After, q.Limit, err = httpapi.ParseList(r.URL.Query()); err != nil {
		return fmt.Errorf("%w: %w", wake.ErrInvalid, err)
	}
	if q.Scope, err = h.scope(r); err != nil {
		return err
	}
	found, more, err := h.subscriptions.Select(r.Context(), q)
	if err != nil {
		return err
	}
	page := listDocument{Subscriptions: make([]summary, len(found)), More: more}
	for i, s := range found {
		page.Subscriptions[i], page.Next = summarise(s), s.ID
	}
	writeJSON(w, http.StatusOK, page)
	return nil
}
