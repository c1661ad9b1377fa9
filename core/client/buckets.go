package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Buckets is a client of the buckets of an Ursula server. Its methods may be called concurrently.
type Buckets struct {
	root    string
	options Options
	warner  *warner
}

// Properties holds a bucket's settings and usage by name, as JSON values.
type Properties map[string]json.RawMessage

// OpenBuckets returns the client of the buckets on the server at rawURL. It sends nothing.
func OpenBuckets(rawURL string, o Options) (*Buckets, error) {
	b := &Buckets{strings.TrimSuffix(rawURL, "/") + "/", o, &warner{hook: o.OnWarning}}
	_, err := b.open("")
	if err == nil {
		warnOfRoot(b.warner, rawURL)
	}
	return b, err
}

// open returns the client of a path below the server's URL.
func (b *Buckets) open(path string) (*Stream, error) {
	s, err := Open(b.root+path, b.options)
	if err == nil {
		s.warner = b.warner
	}
	return s, err
}

// List returns the buckets sorted by name, without their usage.
func (b *Buckets) List(ctx context.Context) (all []Properties, err error) {
	for after, more := "", true; more; {
		var page struct {
			Buckets []Properties `json:"buckets"`
			Next    string       `json:"next_cursor"`
			More    bool         `json:"has_more"`
		}
		r := request{op: "list", method: http.MethodGet, query: url.Values{"after": {after}}, document: objectWith("buckets", "has_more")}
		if err := b.doJSON(ctx, "v1/buckets", r, nil, &page); err != nil {
			return nil, err
		}
		all, after, more = append(all, page.Buckets...), page.Next, page.More
	}
	return all, nil
}

// Describe returns the settings and usage of a bucket.
func (b *Buckets) Describe(ctx context.Context, name string) (p Properties, err error) {
	err = b.doJSON(ctx, url.PathEscape(name), request{op: "describe", method: http.MethodGet, document: objectWith("bucket_id")}, nil, &p)
	return p, err
}

// Configure changes some settings of a bucket, and returns all. null removes one.
func (b *Buckets) Configure(ctx context.Context, name string, changes Properties) (p Properties, err error) {
	patch, err := json.Marshal(changes)
	if err != nil {
		return nil, fmt.Errorf("settings: %w", err)
	}
	r := request{op: "configure", method: http.MethodPatch, header: http.Header{headerContentType: {"application/merge-patch+json"}}}
	settings := []string{"ttl_seconds", "keep_bytes", "keep_days", "max_streams", "max_bytes", "public_read", "message_offsets", "compact_state", "yjs"}
	r.document = emptyOrWith(slices.AppendSeq(settings, maps.Keys(changes))...)
	err = b.doJSON(ctx, url.PathEscape(name), r, patch, &p)
	return p, err
}

// Create creates a bucket with these settings. It does not retry: after a lost response, a retry
// would find that the bucket exists.
func (b *Buckets) Create(ctx context.Context, name string, settings Properties) error {
	body, err := json.Marshal(settings)
	if err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	s, err := b.open(url.PathEscape(name))
	if err != nil {
		return err
	}
	_, _, err = s.roundTrip(ctx, request{op: "create", method: http.MethodPut, body: bytes.NewReader(body), confirms: isCreated})
	return err
}

// Purge deletes a bucket with all its streams. The server does a part of the work with each
// request, and the client repeats it for as long as Options.Retry allows.
func (b *Buckets) Purge(ctx context.Context, name string) error {
	attempts := 0
	r := request{op: "purge", method: http.MethodDelete, query: url.Values{"purge": {"true"}}, confirms: noContent}
	s, err := b.open(url.PathEscape(name))
	if err != nil {
		return err
	}
	return s.withRetries(ctx, func() error {
		_, _, err := s.roundTrip(ctx, r)
		attempts++
		if attempts > 1 && errors.Is(err, ErrNotFound) {
			return nil // an earlier attempt succeeded, but its response was lost
		}
		return err
	})
}

// doJSON sends a request for a path below the server's root, and decodes the answer.
func (b *Buckets) doJSON(ctx context.Context, path string, r request, body []byte, answer any) error {
	s, err := b.open(path)
	if err != nil {
		return err
	}
	return s.doJSON(ctx, r, body, answer)
}

// BuiltIn is the bucket that every server has. Its streams are below /v1/stream/.
const BuiltIn = "v1"

// Bucket is a client of the streams in one bucket. Listing them is an Ursula extension. Its methods
// may be called concurrently.
type Bucket struct {
	name    string
	server  string // URL
	options Options
	listing *Stream

	attributes bool
}

// WithAttributes returns a client of the same bucket whose Streams and Watch report attributes.
// Watch then also reports their changes.
func (b *Bucket) WithAttributes() *Bucket {
	with := *b
	with.attributes = true
	return &with
}

// listQuery returns the parameters that listings and watches share.
func (b *Bucket) listQuery(prefix string) url.Values {
	query := url.Values{"prefix": {prefix}}
	if b.attributes {
		query.Set("attrs", "true")
	}
	return query
}

// JSONText is an encoded JSON value. Unlike a json.RawMessage it is comparable.
type JSONText string

// MarshalJSON implements json.Marshaler.
func (t JSONText) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(t, "null")), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (t *JSONText) UnmarshalJSON(text []byte) error {
	*t = JSONText(text)
	return nil
}

// Listed is a stream's entry in a listing, as the server sends it.
type Listed struct {
	Name        string `json:"stream_id"`
	Status      string `json:"status"` // "Open" or "Closed"
	ContentType string `json:"content_type"`
	Size        int64  `json:"size"` // in bytes
	Next        Offset `json:"next_offset"`
	CreatedMS   int64  `json:"created_at_ms"`
	Identity    string `json:"identity,omitempty"` // see Info.Identity

	// Attributes is "{}" for a stream without any. It is empty if they are unknown: without
	// Bucket.WithAttributes, or without the permission to read the stream.
	Attributes JSONText `json:"attrs,omitempty"`
}

// Created returns the stream's creation time.
func (l *Listed) Created() time.Time { return time.UnixMilli(l.CreatedMS) }

// OpenBucket returns the client of a bucket on the server at rawURL, which does not include
// /v1/stream. It sends nothing.
func OpenBucket(rawURL, bucket string, o Options) (*Bucket, error) {
	if bucket == "" {
		return nil, errors.New("the bucket has no name")
	}
	_, listing := bucketURLs(rawURL, bucket)
	b := &Bucket{name: bucket, server: rawURL, options: o}
	var err error
	if b.listing, err = Open(listing, o); err == nil {
		warnOfRoot(b.listing.warner, rawURL)
	}
	return b, err
}

// bucketURLs returns the URL below which the streams of a bucket are, and that of their listing.
func bucketURLs(server, bucket string) (root, listing string) {
	server = strings.TrimSuffix(server, "/")
	if bucket == BuiltIn || bucket == "" {
		return server + builtInRoot, server + builtInRoot + "__ds/streams"
	}
	root = server + "/" + url.PathEscape(bucket) + "/"
	return root, root + "streams"
}

// Stream returns the client of one of the streams. It shares the bucket's token, also after a
// renewal.
func (b *Bucket) Stream(name string) (*Stream, error) {
	s, err := b.open(streamURL(b.server, b.name, name))
	if err == nil {
		s.short = b.name != BuiltIn && b.name != "" && HasShortURL(b.name, name)
	}
	return s, err
}

func (b *Bucket) open(rawURL string) (*Stream, error) {
	s, err := Open(rawURL, b.options)
	if err == nil {
		s.token, s.warner = b.listing.token, b.listing.warner
	}
	return s, err
}

// EscapeName returns a stream's name as a part of a URL's path.
func EscapeName(name string) string {
	segments := strings.Split(name, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return strings.Join(segments, "/")
}

// perListing is the page size of listings.
const perListing = 1000

// Streams lists the streams whose names begin with prefix, sorted by name. An error is the last
// element. The caller may stop early.
func (b *Bucket) Streams(ctx context.Context, prefix string) iter.Seq2[Listed, error] {
	return entries[Listed](ctx, b, b.listQuery(prefix))
}

// entries yields the entries of all pages of a listing.
func entries[T any](ctx context.Context, b *Bucket, selection url.Values) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		query := maps.Clone(selection)
		query.Set("limit", strconv.Itoa(perListing))
		for {
			var page listingPage[T]
			r := request{op: "list", method: http.MethodGet, query: query, document: objectWith("streams", "has_more")}
			if err := b.listing.doJSON(ctx, r, nil, &page); err != nil {
				yield(*new(T), err)
				return
			}
			for _, l := range page.Streams {
				if !yield(l, nil) {
					return
				}
			}
			if !page.More {
				return
			}
			query.Set("after", page.Next)
		}
	}
}

type listingPage[T any] struct {
	Streams []T    `json:"streams"`
	Next    string `json:"next_cursor"`
	More    bool   `json:"has_more"`
}
