package control

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ursula/core/httpapi"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// subscriptionDocument is the JSON form of a subscription (PROTOCOL.md 6.3).
type subscriptionDocument struct {
	ID             string           `json:"id"`
	SubscriptionID string           `json:"subscription_id"`
	Type           wake.Kind        `json:"type"`
	Pattern        *string          `json:"pattern"`
	Streams        []linkDocument   `json:"streams"`
	Webhook        *webhookDocument `json:"webhook,omitempty"`
	WakeStream     *string          `json:"wake_stream"`
	LeaseTTL       int64            `json:"lease_ttl_ms"`
	CreatedAt      string           `json:"created_at"`
	Status         string           `json:"status"`
	Failure        *failureDocument `json:"failure,omitempty"`
	Description    *string          `json:"description,omitempty"`
	Holder         string           `json:"holder,omitempty"`
	Backlog        *backlogDocument `json:"backlog,omitempty"`
	Skipped        uint64           `json:"skipped_bytes,omitempty"`
	Start          string           `json:"start,omitempty"` // set only in a creation's response
}

// backlogDocument is the JSON form of a subscription.Work.
type backlogDocument struct {
	Streams int    `json:"streams"`
	Bytes   uint64 `json:"bytes"`
	Since   string `json:"since,omitempty"`
}

func timestamp(milliseconds int64) string {
	if milliseconds == 0 {
		return ""
	}
	return time.UnixMilli(milliseconds).UTC().Format("2006-01-02T15:04:05.000Z")
}

// failureDocument is the JSON object that explains why a subscription has the status "failed".
type failureDocument struct {
	Code    wake.Failure `json:"code"`
	Message string       `json:"message"`
	Reason  wake.Reason  `json:"reason,omitempty"`
	Status  int          `json:"http_status,omitempty"`
}

// explain returns the document of one of a subscription's failures.
func explain(failure wake.Failure, s wake.Subscription) *failureDocument {
	if e := s.LastError; failure == wake.WebhookFailed {
		return &failureDocument{failure, e.Message(s.Config.LeaseTTL), e.Reason, e.Status}
	}
	return &failureDocument{Code: failure, Message: failure.Message()}
}

type linkDocument struct {
	Path  string `json:"path"`
	Type  string `json:"link_type"`
	Acked string `json:"acked_offset"`

	// Only for a pending stream.
	Bytes   *uint64               `json:"pending_bytes,omitempty"`
	Since   string                `json:"pending_since,omitempty"`
	Attempt *subscription.Attempt `json:"attempt,omitempty"`
}

type webhookDocument struct {
	URL     string          `json:"url"`
	Signing signingDocument `json:"signing"`
}

type signingDocument struct {
	Algorithm string `json:"alg"`
	KeyID     string `json:"kid"`
	KeysURL   string `json:"jwks_url"`
}

func document(d subscription.Description, base string) subscriptionDocument {
	doc := subscriptionDocument{
		ID:             d.LocalID(),
		SubscriptionID: d.LocalID(),
		Type:           d.Config.Type,
		Pattern:        optional(d.Config.Pattern),
		WakeStream:     optional(d.Config.WakeStream),
		Streams:        linkDocuments(d.Streams, d.Pending),
		LeaseTTL:       d.Config.LeaseTTL,
		CreatedAt:      timestamp(d.Created),
		Status:         "active",
		Description:    optional(d.Config.Description),
		Holder:         d.Holder,
		Skipped:        d.Skipped,
	}
	if w := d.Work; w != nil {
		doc.Backlog = &backlogDocument{w.Streams, w.Bytes, timestamp(w.Since)}
	}
	if failure := d.Failure(); failure != "" {
		doc.Status, doc.Failure = "failed", explain(failure, d.Subscription)
	}
	if d.Config.Type == wake.Webhook {
		doc.Webhook = &webhookDocument{
			URL:     d.Config.WebhookURL,
			Signing: signingDocument{"ed25519", d.KeyID, base + "/jwks.json"},
		}
	}
	return doc
}

// linkDocuments returns the links, and the pending streams that the next claim will link, in the
// order of their paths.
func linkDocuments(links []wake.Link, pending []subscription.Pending) []linkDocument {
	of := func(link wake.Link) linkDocument {
		return linkDocument{Path: link.Path, Type: link.Type(), Acked: link.Acked.String()}
	}
	byPath := func(a, b linkDocument) int { return strings.Compare(a.Path, b.Path) }
	docs := make([]linkDocument, 0, len(links))
	for _, link := range links {
		docs = append(docs, of(link))
	}
	for _, p := range pending {
		i, linked := slices.BinarySearchFunc(docs[:len(links)], linkDocument{Path: p.Link.Path}, byPath)
		if !linked {
			i, docs = len(docs), append(docs, of(p.Link))
		}
		docs[i].Bytes, docs[i].Since, docs[i].Attempt = new(p.Bytes), timestamp(p.Since), p.Attempt
	}
	slices.SortFunc(docs, byPath)
	return docs
}

// optional returns a pointer to s, or nil if s is empty, so that an empty string is encoded as JSON
// null.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func writeJSON(w http.ResponseWriter, status int, document any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false) // escapes could make paths six times as long
	_ = e.Encode(document) // fails only if the client has left
}

func noContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// listDocument is a page of the list of subscriptions.
type listDocument struct {
	Subscriptions []summary `json:"subscriptions"`
	Next          string    `json:"next_cursor,omitempty"`
	More          bool      `json:"has_more"`
}

// summary is one item in the list of subscriptions. Of a webhook's URL it shows only the origin
// (scheme, host and port), because the rest of the URL often contains a secret.
type summary struct {
	ID            string           `json:"id"`
	Type          wake.Kind        `json:"type"`
	Pattern       *string          `json:"pattern"`
	StreamCount   int              `json:"stream_count"`
	WebhookOrigin string           `json:"webhook_origin,omitempty"`
	WakeStream    *string          `json:"wake_stream"`
	CreatedAt     string           `json:"created_at"`
	Status        string           `json:"status"`
	Failure       *failureDocument `json:"failure,omitempty"`
}

func summarise(s wake.Subscription) summary {
	full := document(subscription.Description{Subscription: s}, "")
	short := summary{
		ID:          full.ID,
		Type:        full.Type,
		Pattern:     full.Pattern,
		StreamCount: s.Links,
		WakeStream:  full.WakeStream,
		CreatedAt:   full.CreatedAt,
		Status:      full.Status,
		Failure:     full.Failure,
	}
	if u, err := url.Parse(s.Config.WebhookURL); err == nil && u.Host != "" {
		short.WebhookOrigin = u.Scheme + "://" + u.Host
	}
	return short
}

func (h *handler) list(w http.ResponseWriter, r *http.Request) error {
	q := subscription.Query{Bucket: bucketOf(r)}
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
		page.Subscriptions[i], page.Next = summarise(s), s.LocalID()
	}
	writeJSON(w, http.StatusOK, page)
	return nil
}
