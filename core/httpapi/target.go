package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// target is the resource that a URL names: a stream, a bucket, or a subresource of one.
type target struct {
	// root is the protocol root that the URL begins with (see CutRoot); "" for a short URL,
	// /{bucket}/....
	root   string
	bucket string
	name   stream.Name // "" for a bucket; for $transaction, "bucket/affinity-key"
	part   string      // subresource, "" without one
	// at is the subresource's offset, from the path or, below a root, from ?offset=; may be "".
	at     string
	affine bool // the path is {affinity key}/{name}; streams with one key share a Raft group
	// client identifies whose limits the request counts against (access.Grant.Client). It is set
	// once the request is allowed.
	client string
	// signed means that the request was allowed by the token of a signed URL; set only for PUT of a
	// stream.
	signed bool
}

// Subresources.
const (
	partSnapshot    = "snapshot"
	partRetention   = "retention"
	partBootstrap   = "bootstrap"
	partAttributes  = "attrs"
	partBatch       = "append-batch"
	partTransaction = "$transaction" // subresource of an affinity key
	partStreams     = "streams"      // subresource of a bucket
	partBuckets     = "buckets"      // subresource of the server
)

// streamParts are the names of a stream's subresources, which follow the stream's name in a URL. A
// short URL cannot have them as the last segment of a stream name that has an affinity key, because
// the URL would be ambiguous. For example, /{bucket}/a/snapshot could mean the snapshot of stream
// "a", or the stream "snapshot" with the affinity key "a".
var streamParts = []string{partSnapshot, partRetention, partBootstrap, partAttributes, partBatch, partTransaction}

const (
	minBucketName = 4
	maxBucketName = 64
	bucketLetters = "abcdefghijklmnopqrstuvwxyz0123456789_-"

	maxBucketedName = 122 // maximum bytes of "bucket/name", in a short URL
)

// reservedBuckets are names that no bucket may have. A bucket's name is the first segment of its
// URL, and servers and proxies need these paths for themselves.
var reservedBuckets = []string{reserved, "admin", "console", "health", "healthz", "metrics", "readyz"}

// adminPaths are the reserved names that people request on the wrong port.
var adminPaths = []string{"console", "healthz", "metrics", "readyz"}

var errBucketName = errors.New("no bucket can have this name: streams are at " + Root + "{path} and /{bucket}/{path}, where a " +
	"bucket's name has 4 to 64 of a-z, 0-9, _ and -, and is not reserved")

// IsBucketName reports whether a client may create a bucket of this name.
func IsBucketName(name string) bool {
	return len(name) >= minBucketName && len(name) <= maxBucketName && strings.Trim(name, bucketLetters) == "" &&
		!slices.Contains(reservedBuckets, name)
}

// CutBucket returns the part of a URL path after the bucket name, or "" for the bucket itself.
// found is false if the path does not start with a valid bucket name, as for paths below Root.
func CutBucket(path string) (below string, found bool) {
	bucket, below, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return below, IsBucketName(bucket)
}

// parseTarget determines from the path of a URL which bucket, stream or subresource the URL names.
func parseTarget(u *url.URL) (target, error) {
	if root, bucket, path, found := CutRoot(u.Path); found {
		return rootTarget(u, target{root: root, bucket: bucket}, path)
	}
	segments, err := splitPath(u)
	switch {
	case err != nil:
		return target{}, err
	case segments[0] == stream.DefaultBucket:
		if len(segments) == 1 {
			return target{bucket: stream.DefaultBucket}, nil
		}
		if len(segments) == 2 && segments[1] == partBuckets {
			return target{part: partBuckets}, nil
		}
		return target{}, errNoRoute
	}
	return bucketTarget(segments[0], segments[1:])
}

// url returns the path of the stream or bucket, percent-encoded, in the form that the request used.
func (t target) url() string {
	if t.root != "" && t.name != "" {
		return escaped(t.root + t.name.Path())
	}
	return escaped("/" + cmp.Or(string(t.name), t.bucket))
}

// pathOf returns the URL path of another stream, percent-encoded. It prefers the form that the
// request used, but some names fit only one form. ok is false if no URL has the name.
func (t target) pathOf(name stream.Name) (path string, ok bool) {
	roots := []string{"", RootOf(name.Bucket())}
	switch {
	case t.root != "" && t.bucket == name.Bucket():
		roots = []string{t.root, ""}
	case name.Bucket() == stream.DefaultBucket:
		roots = []string{Root}
	case t.root != "":
		slices.Reverse(roots)
	}
	for _, root := range roots {
		path = target{root: root, name: name}.url()
		if parsed, err := parseSource(path, t); err == nil && parsed == name {
			return path, true
		}
	}
	return "", false
}

// subresource returns the URL path of one of the stream's subresources. part is the subresource's
// name. at is an offset and query is a query string; both may be empty. Below a root, the offset
// goes into the query. In a short URL, it is the last path segment.
func (t target) subresource(part, at, query string) string {
	path := t.url() + "/" + part
	if t.root != "" {
		path = t.root + reserved + "/" + part + "/" + escaped(t.name.Path())
		if at != "" {
			query, at = strings.TrimSuffix("offset="+at+"&"+query, "&"), ""
		}
	}
	if at != "" {
		path += "/" + at
	}
	if query != "" {
		path += "?" + query
	}
	return path
}

// rootTarget parses a URL below a root. t has the root and its bucket, and path is the
// percent-decoded part after the root. Almost any path may be the name of a stream, so subresources
// and the subscription API are all below the reserved segment __ds.
//
// The exception is {key}/$transaction outside the built-in bucket. Access rules know a transaction
// by that name, so a permission for the transaction would also cover a stream of that name.
func rootTarget(u *url.URL, t target, path string) (_ target, err error) {
	if t.bucket != stream.DefaultBucket && !IsBucketName(t.bucket) {
		return target{}, errBucketName
	}
	if first, below, _ := strings.Cut(path, "/"); first == reserved {
		t.part, path, _ = strings.Cut(below, "/")
		switch {
		case t.part == partStreams && path == "":
			return t, nil
		case !slices.Contains(streamParts, t.part) || t.part == partTransaction || path == "":
			t.part = reserved
			return t, nil
		}
		t.at = u.Query().Get("offset")
	}
	if path == "" {
		return t, errNoRoute
	}
	t.affine = t.bucket != stream.DefaultBucket && strings.Count(path, "/") == 1
	if key, found := strings.CutSuffix(path, "/"+partTransaction); found && t.affine {
		if t.part != "" {
			return t, fmt.Errorf("%w: %q is reserved", stream.ErrName, partTransaction)
		}
		t.part, path = partTransaction, key
	}
	t.name, err = streamName(t.bucket, path)
	return t, err
}

// transactionMember returns the name of the stream with the given last segment in the transaction
// that t names.
func (t target) transactionMember(segment string) (stream.Name, error) {
	if t.root == "" || segment == partTransaction {
		return bucketedName(t.bucket, []string{t.name.Path(), segment})
	}
	return streamName(t.bucket, t.name.Path()+"/"+segment)
}

// bucketTarget parses a short URL, which has the form /{bucket}/..., for any bucket but the
// built-in one. path holds the segments after the bucket's name.
func bucketTarget(bucket string, path []string) (t target, err error) {
	if slices.Contains(adminPaths, bucket) {
		return t, fmt.Errorf("%w. /%s is on the admin port (--admin-listen), which is 4438 by default", errBucketName, bucket)
	}
	if !IsBucketName(bucket) {
		return t, errBucketName
	}
	t = target{bucket: bucket}
	if len(path) == 0 {
		return t, nil
	}
	if len(path) == 1 && path[0] == partStreams {
		t.part = partStreams
		return t, nil
	}
	path, t.part, t.at = cutPart(path)
	t.affine = len(path) == 2 || t.part == partTransaction
	switch {
	case len(path) == 2 && t.part == partTransaction:
		return t, errNoRoute
	case len(path) > 2:
		return t, fmt.Errorf("%w; paths of more than two segments in this bucket, and its subscriptions, are below %s", errNoRoute, RootOf(bucket))
	}
	t.name, err = bucketedName(bucket, path)
	return t, err
}

// cutPart splits path segments into those of the stream, the subresource's name, and the
// subresource's offset. The last two are empty if absent.
func cutPart(path []string) (rest []string, part, at string) {
	last := len(path) - 1
	if last >= 2 && (path[last-1] == partSnapshot || path[last-1] == partRetention) {
		return path[:last-1], path[last-1], path[last]
	}
	if last >= 1 && slices.Contains(streamParts, path[last]) {
		return path[:last], path[last], ""
	}
	return path, "", ""
}

// bucketedName validates and returns the name of a stream outside the built-in bucket. path holds
// the URL segments after the bucket: either the stream's name alone, or an affinity key and the
// name.
func bucketedName(bucket string, path []string) (stream.Name, error) {
	name, err := stream.MakeName(bucket, strings.Join(path, "/"))
	switch {
	case err != nil:
		return "", err
	case len(name) > maxBucketedName:
		return "", fmt.Errorf("%w: longer than %d bytes with its bucket; longer paths are below %s", stream.ErrName, maxBucketedName, RootOf(bucket))
	case strings.Contains(string(name), ".."):
		return "", fmt.Errorf("%w: two dots", stream.ErrName)
	case len(path) == 1 && path[0] == partStreams, len(path) == 2 && slices.Contains(streamParts, path[1]):
		return "", fmt.Errorf("%w: %q is reserved", stream.ErrName, path[len(path)-1])
	}
	return name, nil
}

// maxSegments is the number of segments in the longest path,
// /{bucket}/{affinity}/{stream}/snapshot/{offset}.
const maxSegments = 5

// splitPath returns the segments of a path, decoded one by one.
func splitPath(u *url.URL) ([]string, error) {
	segments := strings.SplitN(strings.TrimPrefix(u.EscapedPath(), "/"), "/", maxSegments+1)
	if len(segments) > maxSegments {
		return nil, errNoRoute
	}
	for i, segment := range segments {
		decoded, err := url.PathUnescape(segment)
		if err != nil || strings.Contains(decoded, "/") {
			return nil, fmt.Errorf("%w: segment %.80q%s", stream.ErrName, segment, suggestRoot(u))
		}
		segments[i] = decoded
	}
	return segments, nil
}

// suggestRoot returns the end of the error message for a short URL with an encoded slash: the URL
// that works.
func suggestRoot(u *url.URL) string {
	const hint = "; an encoded slash works only below a root: use "
	path := strings.TrimPrefix(u.EscapedPath(), "/")
	switch bucket, below, _ := strings.Cut(path, "/"); {
	case !IsBucketName(bucket):
		return ""
	case bucket == "streams":
		// TanStack AI appends this segment to the server's URL, so it is probably not a bucket.
		return fmt.Sprintf("%s%s%.200s, or %s%.200s", hint, Root, path, RootOf("{bucket}"), path)
	default:
		return fmt.Sprintf("%s%s%.200s", hint, RootOf(bucket), below)
	}
}

func escaped(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// StreamOf returns the stream that a URL names, either itself or through one of its subresources.
func StreamOf(u *url.URL) (stream.Name, error) {
	t, err := parseTarget(u)
	if err != nil {
		return "", err
	}
	if t.name == "" || t.part == partTransaction {
		return "", fmt.Errorf("%.200q is not the path of a stream", u.EscapedPath())
	}
	return t.name, nil
}

// tokenQuery returns "token=..." if the request has an access token in its URL, and otherwise "".
// Links in the response need this query to stay usable for such a client. A token from the
// Authorization header is never copied into a URL. The caller must forbid caching of a response
// that contains the token.
func tokenQuery(r *http.Request) string {
	token := access.QueryToken(r.URL.RawQuery)
	if token == "" {
		return ""
	}
	return "token=" + url.QueryEscape(token)
}

// setLocation sets the Location header to the URL of a stream that the request has created.
//
// If the request used a signed URL, the Location includes that URL's token, so that the client can
// follow the Location. Any other access token is left out, because it may belong to an application
// backend. The backend may pass the Location on to its users, who must not get the backend's token.
func setLocation(head http.Header, r *http.Request, base string, t target) {
	location := base + t.url()
	if t.signed && access.QueryToken(r.URL.RawQuery) == access.Credential(r) {
		// The token was in the URL, not in a header.
		location += "?" + tokenQuery(r)
		head["Cache-Control"] = noStore
	}
	head["Location"] = []string{location}
}

// streamName returns the stream name for a percent-decoded path below a bucket's root.
func streamName(bucket, path string) (stream.Name, error) {
	if len(bucket)+1+len(path) > stream.MaxNameBytes {
		return "", errLongName
	}
	return stream.MakeName(bucket, path)
}

// publicURL is the URL under which clients reach the server, as configured in Options.PublicURL. It
// may be empty.
type publicURL string

// base returns the server's URL for use in links: the configured public URL, or else the URL that
// the request used.
func (u publicURL) base(r *http.Request) string {
	return cmp.Or(strings.TrimSuffix(string(u), "/"), base(r))
}

// base returns the scheme and host with which the client addressed the server. Behind a trusted
// proxy, these are the values that the proxy reported (see package proxies).
func base(r *http.Request) string {
	if r.TLS != nil || r.URL.Scheme == "https" {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}
