package httpapi

import (
	"encoding/json"
	"net/http"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
)

// streamList is the JSON response to a request that lists a bucket's streams. A long list takes
// several responses.
type streamList struct {
	Bucket  string           `json:"bucket_id"`
	Prefix  string           `json:"prefix"`
	Deleted bool             `json:"deleted,omitempty"` // confirms deleted=true
	Count   int              `json:"stream_count"`
	Streams []streamDocument `json:"streams"`
	Next    string           `json:"next_cursor,omitempty"`
	More    bool             `json:"has_more"`
}

type streamDocument struct {
	Stream      string `json:"stream_id"`
	Identity    string `json:"identity,omitempty"`
	Status      string `json:"status"`
	ContentType string `json:"content_type"`
	Tail        uint64 `json:"tail_offset"`
	Next        string `json:"next_offset"`
	Size        uint64 `json:"size"`
	Created     int64  `json:"created_at_ms"`
	Written     int64  `json:"last_write_at_ms"`
	TTL         *int64 `json:"ttl_seconds,omitempty"`
	Expires     int64  `json:"expires_at_ms,omitempty"`

	Attributes json.RawMessage `json:"attrs,omitempty"`

	*chargeDocument
}

func (l *streamList) add(d streamDocument) {
	l.Streams, l.Count, l.Next = append(l.Streams, d), l.Count+1, d.Stream
}

// streamLister lists the streams of a bucket.
type streamLister struct {
	auth    authorizer
	buckets Buckets
	present store.Reader
	lists   listings
}

func (h *streamLister) serve(w http.ResponseWriter, r *http.Request, t target) error {
	if operation(r.Method) != access.Read {
		return notAllowed(w, "GET, HEAD, POST, OPTIONS")
	}
	pattern := t.bucket + "/" + r.URL.Query().Get("prefix") + anySuffix
	return h.auth.grantedList(w, r, access.ReadAll, pattern, func(w http.ResponseWriter, q listQuery) error { return h.servePage(w, r, t, q) })
}

func (h *streamLister) servePage(w http.ResponseWriter, r *http.Request, t target, q listQuery) error {
	attributes, err := wantsAttributes(r.URL.Query())
	if err != nil {
		return err
	}
	which, err := parseSelection(r.URL.Query())
	if err != nil {
		return err
	}
	if err := checkBucket(r.Context(), h.buckets, t.bucket); err != nil {
		return err
	}
	if which != "" {
		bytes := int64(max(q.limit, minRepeatedLimit))*listedBytes + namedForksBytes
		return h.lists.serve(w, r, q.client, bytes, func() (any, error) { return h.listCharges(r, t.bucket, which, q) })
	}
	bytes := int64(q.limit) * listedBytes
	if attributes { // once for the page, and once for the lookups in progress or the encoded JSON
		bytes += 2 * min(int64(q.limit)*stream.MaxAttributes, maxListedAttributes)
	}
	return h.lists.serve(w, r, q.client, bytes, func() (any, error) {
		above := t.bucket + "/"
		found, more, err := h.buckets.Streams(r.Context(), above+q.prefix, stream.Name(above+q.after), q.limit)
		if err != nil {
			return nil, err
		}
		list := &streamList{Bucket: t.bucket, Prefix: q.prefix, Streams: make([]streamDocument, 0, len(found)), More: more}
		if attributes {
			return list, h.addWithAttributes(r.Context(), r, list, found)
		}
		for i := range found {
			list.add(describeStream(&found[i]))
		}
		return list, nil
	})
}

// anySuffix is the wildcard that matches any text in the access policy's name patterns. A listing
// reveals all names with a given prefix. So to authorize it, the handler asks the policy about that
// prefix followed by anySuffix.
const anySuffix = "**"

func describeStream(i *stream.Info) streamDocument {
	d := streamDocument{
		Stream:      i.Name.Path(),
		Status:      "Open",
		ContentType: i.ContentType,
		Tail:        i.Tail,
		Next:        i.At(i.Tail).String(),
		Size:        i.Tail - max(i.Base, i.First),
		Created:     i.Created,
		Written:     i.Touched,
		Identity:    i.Identity(),
		Expires:     i.Expiry.ExpiresAt,
	}
	if i.Closed {
		d.Status = "Closed"
	}
	if i.Expiry.TTL >= 0 && i.Expiry.ExpiresAt == 0 {
		d.TTL = new(i.Expiry.TTL)
	}
	return d
}
