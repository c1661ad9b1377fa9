package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/client"
	"ursula/core/stream"
)

// Location is the source or the destination: a stream's URL, or the beginning of many. A name is
// what follows that URL, and is percent-encoded as the source spells it.
type Location struct {
	URL     *url.URL
	Options client.Options // client options, including the HTTP client

	linking sync.Mutex  // listings by subscription share its id
	full    atomic.Bool // a wait for room has failed, so other streams do not wait
}

// Path returns the URL's path as it was spelled.
func (l *Location) Path() string { return spell(cmp.Or(l.URL.RawPath, l.URL.EscapedPath())) }

// Canonical is the same for the usual spellings of one URL.
func (l *Location) Canonical() string { return l.address() + l.URL.Path }

func (l *Location) address() string {
	host := strings.ToLower(l.URL.Hostname())
	if host == "localhost" {
		host = "127.0.0.1"
	}
	return host + ":" + cmp.Or(l.URL.Port(), map[string]string{"http": "80", "https": "443"}[l.URL.Scheme])
}

// Contains reports whether another location's URL begins with this one, in any of the forms that a
// bucket's URLs have.
func (l *Location) Contains(other *Location) bool {
	return strings.HasPrefix(other.Canonical(), l.Canonical()) || strings.HasPrefix(other.short(), l.short())
}

// short is Canonical with /BUCKET/ in place of a root.
func (l *Location) short() string {
	if base, bucket, below, inRoot := client.CutRoot(l.URL.Path); inRoot {
		return l.address() + base + "/" + bucket + "/" + below
	}
	return l.Canonical()
}

// NameOf returns the name in a line of a list. A URL or a path keeps its spelling, which matters to
// the reference server.
func (l *Location) NameOf(line string) (name string, err error) {
	decoded := line
	name = client.EscapeName(line)
	if strings.Contains(line, "://") || strings.HasPrefix(line, "/") {
		path := spell(strings.TrimPrefix(line, l.URL.Scheme+"://"+l.URL.Host))
		var below bool
		if name, below = strings.CutPrefix(path, l.Path()); !below {
			return "", errors.New("a URL or path must begin with SRC")
		}
		if decoded, err = url.PathUnescape(name); err != nil {
			return "", err
		}
	}
	_, err = stream.MakeName(client.BuiltIn, decoded)
	return name, err
}

// decode returns a name without percent-encoding.
func decode(name string) string {
	decoded, _ := url.PathUnescape(name) // names are valid
	return decoded
}

// open returns a stream. onRetry, which may be nil, is called before a request is sent again.
func (l *Location) open(name string, onRetry func()) (*endpoint, error) {
	u, options := *l.URL, l.Options
	u.Path, u.RawPath = u.Path+decode(name), l.Path()+name
	if u.EscapedPath() != u.RawPath {
		options.HTTP = withSpelling(options.HTTP, &u)
	}
	if onRetry != nil {
		options.Retry.OnFailure = func(err error) {
			onRetry()
			if l.Options.Retry.OnFailure != nil {
				l.Options.Retry.OnFailure(err)
			}
		}
	}
	s, err := client.Open(u.String(), options)
	if err != nil {
		return nil, failure{err}
	}
	return &endpoint{Stream: s, location: l, name: name}, nil
}

// ErrUnlistable says that a URL is not in a bucket.
var ErrUnlistable = errors.New("the path begins with neither /v1/stream/ nor /BUCKET/")

// listing lists the streams whose URLs begin with that of a location.
type listing struct {
	*Location
	server, bucketName string
	options            client.Options
	bucket             *client.Bucket
	builtIn            bool
	inRoot             bool   // the URL is no short one
	prefix             string // prefix within the bucket, as it is spelled
}

// CheckListable returns ErrUnlistable if no server could list the streams below the URL.
func (l *Location) CheckListable() error {
	_, err := l.listing("")
	return err
}

// listing returns the listing of the names that begin with one.
func (l *Location) listing(name string) (listing, error) {
	path := l.Path() + name
	base, bucket, prefix, inRoot := client.CutRoot(path)
	// Other servers have this root too.
	builtIn := inRoot && strings.HasPrefix(path, base+"/v1/stream/")
	if !inRoot {
		var inBucket bool
		if bucket, prefix, inBucket = strings.Cut(strings.TrimPrefix(path, "/"), "/"); !inBucket || bucket == client.BuiltIn {
			return listing{}, failure{ErrUnlistable}
		}
	}
	options := l.Options
	options.Token = cmp.Or(l.URL.Query().Get("token"), options.Token)
	server := (&url.URL{Scheme: l.URL.Scheme, User: l.URL.User, Host: l.URL.Host}).String() + base
	b, err := client.OpenBucket(server, bucket, options)
	if err != nil {
		return listing{}, failure{err}
	}
	return listing{l, server, bucket, options, b, builtIn, inRoot, prefix}, nil
}

// listed is a stream in a listing.
type listed struct {
	name  string        // part of the name after the prefix
	state client.Listed // zero if the server does not show it
}

func (l listing) entry(s client.Listed) listed {
	return listed{client.EscapeName(strings.TrimPrefix(s.Name, decode(l.prefix))), s}
}

// native is Ursula's listing. It is sorted by the decoded names.
func (l listing) native(ctx context.Context) iter.Seq2[listed, error] {
	return func(yield func(listed, error) bool) {
		for s, err := range l.bucket.Streams(ctx, decode(l.prefix)) {
			if !yield(l.entry(s), err) {
				return
			}
		}
	}
}

// isUnsupported reports whether an error of native says that the server has no listings.
func isUnsupported(err error) bool {
	return hasStatus(err, http.StatusNotFound) && !hasCode(err, bucketNotFound) ||
		hasStatus(err, http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented)
}

const bucketNotFound = "bucket-not-found"

// streams is native, or else a listing by subscription. An error is the last element.
func (l listing) streams(ctx context.Context) iter.Seq2[listed, error] {
	return func(yield func(listed, error) bool) {
		for s, err := range l.native(ctx) {
			if l.builtIn && isUnsupported(err) {
				l.linked(ctx, yield)
				return
			}
			if !yield(s, err) {
				return
			}
		}
	}
}

// linked lists the streams of a server without listings. The reference server keeps paths as
// clients have encoded them.
func (l listing) linked(ctx context.Context, yield func(listed, error) bool) {
	l.linking.Lock()
	paths, err := l.bucket.Linked(ctx, l.prefix)
	l.linking.Unlock()
	if errors.Is(err, client.ErrNotFound) && len(paths) > 0 {
		// Another run has deleted the subscription first.
		err = nil
	}
	if err != nil {
		yield(listed{}, fmt.Errorf("the server has neither listings nor subscriptions: %w", err))
		return
	}
	names := make([]string, len(paths))
	for i, path := range paths {
		names[i] = spell(strings.TrimPrefix(path, l.prefix))
		if _, err := url.PathUnescape(names[i]); err != nil {
			names[i] = client.EscapeName(strings.TrimPrefix(path, l.prefix))
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(decode(a), decode(b)) })
	for _, name := range names {
		if !yield(listed{name: name}, nil) {
			return
		}
	}
}
