package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/textfile"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Buckets manages the server's buckets. Its methods can fail with the errors of package namespace,
// and with the errors that are listed in the documentation of store.Writer.
type Buckets interface {
	Create(ctx context.Context, bucket string, s namespace.Settings) error
	// Configure changes the settings of a bucket by a JSON merge patch, and returns the resulting
	// settings.
	Configure(ctx context.Context, bucket string, patch []byte) (namespace.Settings, error)
	Get(ctx context.Context, bucket string) (namespace.Bucket, error)
	Delete(ctx context.Context, bucket string) error
	// List returns the buckets whose names begin with a prefix, in order.
	List(ctx context.Context, prefix, after string, limit int) ([]namespace.Bucket, error)
	Usage(ctx context.Context, bucket string) (stream.BucketUsage, error)
	// Streams lists the streams whose names begin with the given prefix and sort after the given
	// name, in name order. It returns at most limit streams, and reports whether there are more.
	Streams(ctx context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
	// Charges is like Streams, but returns the selected streams, each with its Info.Charge. A page
	// may end before limit, but is empty only if there are no more.
	Charges(ctx context.Context, which stream.Selection, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
}

// bucketHandler creates, describes, configures, lists and deletes buckets.
type bucketHandler struct {
	auth    authorizer
	buckets Buckets
	writer  store.Writer // deletes the streams of a purged bucket
	bodies  *bodyPool
	lists   listings
	public  publicURL
}

// serve serves a request for a bucket. If it returns an error, it has written no response.
func (h *bucketHandler) serve(w http.ResponseWriter, r *http.Request, t target) error {
	op, name := access.Manage, t.bucket
	purges := r.Method == http.MethodDelete && r.URL.Query().Get("purge") == "true"
	switch {
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		op, name = access.ReadAll, t.bucket+"/**"
	case purges: // a purge requires the permission to manage all buckets
		name = "*"
	}
	grant, err := h.auth.ask(r, op, name)
	if err != nil {
		return err
	}
	defer grant.End()
	methods := "GET, HEAD, PUT, PATCH, DELETE, OPTIONS"
	if t.bucket == stream.DefaultBucket {
		methods = "GET, HEAD, PUT, PATCH, OPTIONS"
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return h.describeBucket(w, r, t)
	case http.MethodPut:
		return h.createBucket(w, r, t)
	case http.MethodPatch:
		return h.configureBucket(w, r, t)
	case http.MethodDelete:
		if t.bucket == stream.DefaultBucket {
			break
		}
		remove := h.buckets.Delete
		if purges {
			remove = h.purge
		}
		err = remove(r.Context(), t.bucket)
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	}
	return notAllowed(w, methods)
}

type bucketDocument struct {
	Bucket  string `json:"bucket_id"`
	Created int64  `json:"created_at_ms"`
	namespace.Settings
	*usageDocument
}

type usageDocument struct {
	Streams   int64 `json:"streams"`
	Bytes     int64 `json:"bytes"`
	Appends   int64 `json:"appends_total"`
	Written   int64 `json:"bytes_written_total"`
	ByteHours int64 `json:"byte_hours_total"`

	DeletedStreams int64 `json:"deleted_streams,omitempty"`
	MetadataBytes  int64 `json:"metadata_bytes,omitempty"`
	Subscriptions  int64 `json:"subscriptions,omitempty"`
}

func (h *bucketHandler) describeBucket(w http.ResponseWriter, r *http.Request, t target) error {
	b, err := h.buckets.Get(r.Context(), t.bucket)
	if err != nil {
		return err
	}
	used, err := h.buckets.Usage(r.Context(), t.bucket)
	if err != nil {
		return err
	}
	return writeJSON(w, bucketDocument{b.Name, b.Created, b.Settings, &usageDocument{
		Streams:        used.Streams,
		Bytes:          used.Bytes,
		Appends:        used.Appends,
		Written:        used.Written,
		ByteHours:      used.ByteHours,
		DeletedStreams: used.DeletedStreams,
		MetadataBytes:  used.MetadataBytes,
		Subscriptions:  used.Subscriptions,
	}})
}

// bucketList is a page of the list of buckets.
type bucketList struct {
	Buckets []bucketDocument `json:"buckets"`
	Next    string           `json:"next_cursor,omitempty"`
	More    bool             `json:"has_more"`
}

// listBuckets serves the list of all buckets that clients have created.
func (h *bucketHandler) listBuckets(w http.ResponseWriter, r *http.Request, _ target) error {
	return h.auth.grantedList(w, r, access.Manage, "*", func(w http.ResponseWriter, q listQuery) error {
		return h.lists.serve(w, r, q.client, int64(q.limit)*listedBytes, func() (any, error) {
			found, err := h.buckets.List(r.Context(), q.prefix, q.after, q.limit+1)
			return pageOfBuckets(found, q), err
		})
	})
}

func pageOfBuckets(found []namespace.Bucket, q listQuery) bucketList {
	list := bucketList{Buckets: []bucketDocument{}}
	for _, b := range found {
		list.More = len(list.Buckets) == q.limit
		if list.More {
			break
		}
		list.Buckets = append(list.Buckets, bucketDocument{Bucket: b.Name, Created: b.Created, Settings: b.Settings})
		list.Next = b.Name
	}
	return list
}

// listQuery holds the parameters of a list request.
type listQuery struct {
	prefix, after string
	limit         int
	client        string // client that the request is charged to (access.Grant.Client)
}

// maxListed is both the maximum and the default number of items in one response to a list request.
const maxListed = 1000

// grantedList is grantedRead for a list request. It also parses the query.
func (a authorizer) grantedList(w http.ResponseWriter, r *http.Request, op access.Operation, name string, serve func(http.ResponseWriter, listQuery) error) error {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return notAllowed(w, "GET, HEAD, OPTIONS")
	}
	grant, err := a.ask(r, op, name)
	if err != nil {
		return err
	}
	defer grant.End()
	q := listQuery{client: grant.Client}
	q.prefix, q.after, q.limit, err = ParseList(r.URL.Query())
	if err != nil {
		return err
	}
	w, stop := untilRevoked(w, grant, nil)
	defer stop()
	return serve(w, q)
}

// ParseList returns the query parameters that all list requests accept.
func ParseList(values url.Values) (prefix, after string, limit int, err error) {
	limit = maxListed
	if text := values.Get("limit"); values.Has("limit") {
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > maxListed {
			return "", "", 0, fmt.Errorf("%w: limit=%.20q is not a number from 1 to %d", errParameter, text, maxListed)
		}
	}
	return values.Get("prefix"), values.Get("after"), limit, nil
}

// listParameters returns the query of u with only the list parameters: prefix, after and limit.
func listParameters(u *url.URL) string {
	values := u.Query()
	maps.DeleteFunc(values, func(name string, _ []string) bool { return name != "prefix" && name != "after" && name != "limit" })
	return values.Encode()
}

func writeJSON(w http.ResponseWriter, document any) error {
	text, err := json.Marshal(document)
	if err != nil {
		return err
	}
	writeJSONText(w, text)
	return nil
}

func writeJSONText(w http.ResponseWriter, text []byte) {
	w.Header()["Content-Type"] = []string{"application/json"}
	w.Header()["Cache-Control"] = noStore
	_, _ = w.Write(text) // fails only if the client has left
}

// maxSettings bounds the bytes of a bucket's settings.
const maxSettings = 4 << 10

// settingsPatch reads the body of a request, a JSON merge patch of settings.
func (h *bucketHandler) settingsPatch(r *http.Request) ([]byte, error) {
	// No client name is needed: a body this small is not charged to the memory budget.
	b := h.bodies.newBody("")
	defer b.release(true)
	if err := b.read(r, maxSettings); err != nil {
		return nil, err
	}
	// Settings often come from a file, which may have a byte order mark.
	patch, err := textfile.Decode(b.data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", namespace.ErrSettings, err)
	}
	return patch, nil
}

// createBucket creates a bucket, with the settings in the request body if there is one.
func (h *bucketHandler) createBucket(w http.ResponseWriter, r *http.Request, t target) error {
	patch, err := h.settingsPatch(r)
	if err != nil {
		return err
	}
	var settings namespace.Settings
	if len(patch) > 0 {
		settings, err = settings.Merge(patch)
	}
	if err == nil {
		err = h.buckets.Create(r.Context(), t.bucket, settings)
	}
	if err == nil {
		w.Header()["Location"] = []string{h.public.base(r) + t.url()}
		w.WriteHeader(http.StatusCreated)
	}
	return err
}

// configureBucket changes the settings that the body names, and responds with all settings.
func (h *bucketHandler) configureBucket(w http.ResponseWriter, r *http.Request, t target) error {
	patch, err := h.settingsPatch(r)
	if err != nil {
		return err
	}
	now, err := h.buckets.Configure(r.Context(), t.bucket, patch)
	if err != nil {
		return err
	}
	return writeJSON(w, now)
}

const (
	// purgeTime is the limit for one purge request; the client repeats the request to continue.
	purgeTime        = 30 * time.Second
	purgePause       = 100 * time.Millisecond
	purgeConcurrency = 32 // streams deleted at a time
)

// purge deletes a bucket and all its streams, including those that clients create meanwhile. It is
// not atomic: if it fails, the streams that it has deleted so far stay deleted. It returns
// context.DeadlineExceeded if it cannot delete all streams within purgeTime.
func (h *bucketHandler) purge(ctx context.Context, bucket string) error {
	ctx, cancel := context.WithTimeout(ctx, purgeTime)
	defer cancel()
	for {
		err := h.deleteStreams(ctx, bucket)
		if err == nil {
			err = h.buckets.Delete(ctx, bucket)
		}
		if !errors.Is(err, stream.ErrBucketNotEmpty) && !errors.Is(err, namespace.ErrInUse) {
			return err
		}
		select { // expired streams are not listed, but can keep the bucket non-empty for a moment
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(purgePause):
		}
	}
}

// deleteStreams deletes all streams of a bucket. It repeatedly lists up to maxListed streams and
// deletes them. It is done when a listing from the start of the bucket finds no stream.
//
// If a listing returns maxListed streams, the next one continues after the last of them instead of
// starting over. That is faster, because soft-deleted streams remain in the stream index, and every
// listing from the start would have to skip them again.
func (h *bucketHandler) deleteStreams(ctx context.Context, bucket string) error {
	for after := stream.Name(""); ; {
		found, _, err := h.buckets.Streams(ctx, bucket+"/", after, maxListed)
		if err != nil || len(found) == 0 && after == "" {
			return err
		}
		after = ""
		if len(found) == maxListed {
			after = found[len(found)-1].Name
		}
		all, ctx := errgroup.WithContext(ctx)
		all.SetLimit(purgeConcurrency)
		for _, s := range found {
			all.Go(func() error {
				err := h.writer.Delete(ctx, s.Name)
				if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) {
					return nil
				}
				return err
			})
		}
		if err := all.Wait(); err != nil {
			return err
		}
	}
}

// checkBucket returns an error unless the named bucket exists. The built-in bucket always exists.
func checkBucket(ctx context.Context, buckets Buckets, bucket string) (err error) {
	if bucket != stream.DefaultBucket {
		_, err = buckets.Get(ctx, bucket)
	}
	return err
}
