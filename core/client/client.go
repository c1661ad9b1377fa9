// Package client is a client of the Durable Streams Protocol. It speaks to any server
// of the protocol and knows HTTP only: nothing of nodes, groups or storage.
//
// A Stream is the client of one URL. It guarantees:
//
//   - Every byte is delivered once. Pages and Tail yield data together with the offset after it,
//     and only once the server has confirmed that offset. If the connection breaks earlier, the
//     same bytes are requested again, in smaller responses if the link does not carry them. Only
//     a JSON message, a snapshot, or an append in a bootstrap or Yjs document cannot be divided.
//   - Only idempotent requests are retried. Create, Head, Close and reads are retried after a lost
//     connection, 408, 429 or 5xx, with exponential backoff or as Retry-After specifies. A plain
//     Append is not, because it may have been stored. A Producer's append is, because the server
//     deduplicates it. A 501 ends the call.
//   - Every call that retries reports the cause: see Retry.OnFailure. A call that runs out of
//     attempts returns the last failure.
//   - A status 2xx is a success only if the response is the protocol's answer to the request. Any
//     other, such as a proxy's page, is ErrUnconfirmed and counts as a lost connection.
//   - A request or response that stalls for two minutes counts as a lost connection. An upload gets
//     a second more for each 8 KiB, up to 4 MiB, which may still be in the connection's buffers. A
//     live read may be idle, and the caller may take its time, for any period.
//   - The token goes only to the origin of the stream's URL, also after a redirect. A redirect that
//     would turn a write into a GET is a refusal.
//   - Refusals are values: an *Error carries the status and the problem document, and
//     matches the sentinels of this package with errors.Is.
//
// Other features need Ursula. A Stream has snapshots (Bootstrap, PublishSnapshot), attributes and
// compare-and-append (AppendIf), DeleteIfExists, and reads and forks at a message number
// (PagesFrom, Last, CreateFork). A Bucket lists its streams, follows many of them in one request
// (Follow, Watch) and has transactions. Buckets has the buckets of a server with their settings.
// SignURL signs URLs, and Options.Renew replaces one that has expired.
//
// Every method returns when its context is done.
package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"ursula/core/base/redirect"
)

// Offset is a position in a stream. It is opaque: only the server creates new ones.
type Offset string

// Offsets that are valid in every stream.
const (
	Start Offset = "-1"  // offset before the first byte
	Now   Offset = "now" // the stream's tail at the time the request arrives
)

// Options adjusts a Stream. Its zero value is ready for use.
type Options struct {
	// HTTP sends the requests. The default is a client without an overall timeout, which would
	// interrupt live reads. The default transport uses HTTP_PROXY and HTTPS_PROXY, except for
	// loopback addresses.
	//
	// Each live read holds a connection or an HTTP/2 stream. If your transport sets
	// MaxConnsPerHost, live reads can block writes, and the client warns: give the live reads
	// their own HTTP client. For long-polls over HTTP/1, raise MaxIdleConnsPerHost to the number of
	// live reads.
	HTTP *http.Client
	// Retry is the policy for transient failures.
	Retry Retry
	// MaxBatch bounds the bytes of one page or live batch, which is held in memory whole;
	// 0 is DefaultMaxBatch.
	MaxBatch int64
	// Token is the client's bearer token. The query parameter "token" of a signed URL takes
	// precedence.
	Token string
	// Renew returns a new token or signed URL if there is none, or the server has refused the last
	// one with 401. That request is then sent again, unless its body is a reader that cannot be
	// rewound. It may be nil.
	Renew func(context.Context) (string, error)
	// PageBytes asks an Ursula server for pages and live batches of at most this size, or one JSON
	// message; 0 leaves the size to the server.
	PageBytes int64
	// OnWarning, if set, receives warnings of likely mistakes, such as a server URL that ends in
	// /v1/stream. Without it, they go to slog's default logger. It may be called concurrently.
	OnWarning func(message string)
}

// DefaultMaxBatch is the default of Options.MaxBatch. It is far above usual page sizes, but bounds
// memory use.
const DefaultMaxBatch = 256 << 20

// Stream is a client of one stream. Its methods may be called concurrently.
type Stream struct {
	url       *url.URL // stream URL without a token, because errors name it
	short     bool     // url is a short URL, even if the path of its proxy looks like a root
	token     *credential
	http      *http.Client
	retry     Retry
	warner    *warner
	stalled   *atomic.Bool // an exchange has stalled since the last one began
	maxBatch  int64
	pageBytes int64
	pause     func(context.Context, time.Duration) error // replaced by tests
}

// Open returns the client of the stream at rawURL. It sends nothing. The URL's query goes with
// every request, except for parameters such as offset and live, which reads set themselves.
func Open(rawURL string, opts Options) (*Stream, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("stream URL: %w", err)
	}
	if (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, fmt.Errorf("stream URL: %q is not an http:// or https:// URL", rawURL)
	}
	query := u.Query()
	token := &credential{token: cmp.Or(query.Get("token"), opts.Token), renew: opts.Renew, renewing: make(chan struct{}, 1)}
	query.Del("token")
	u.RawQuery = query.Encode()
	s := &Stream{url: u, token: token, retry: opts.Retry.orDefault(), maxBatch: opts.MaxBatch, pageBytes: opts.PageBytes, pause: pause}
	s.warner, s.stalled = &warner{hook: opts.OnWarning}, new(atomic.Bool)
	s.http = redirect.Confine(cmp.Or(opts.HTTP, &http.Client{}))
	if s.maxBatch == 0 {
		s.maxBatch = DefaultMaxBatch
	}
	return s, nil
}

// URL returns the address of the stream.
func (s *Stream) URL() string { return s.url.String() }
