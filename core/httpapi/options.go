package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"time"

	"ursula/core/awareness"
	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/follow"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// Tails lets live readers wait at the tail of a stream for its next change. Watch returns
// feed.ErrTooManyWaiters if too many readers are already waiting.
type Tails interface {
	Watch(stream.Name) (*feed.Watch, error)
}

// Options configure a Handler. The fields Access, Reader and Tails are always required. The fields
// Writer, Buckets and Changes are required unless the field Elsewhere is set. All other fields have
// defaults.
type Options struct {
	Access access.Policy
	Writer store.Writer
	Reader store.Reader
	Tails  Tails
	// Records finds records by their number; if nil, reads by record number are forwarded to
	// Elsewhere.
	Records store.Seeker
	// Present serves reads that need the latest state, since Reader may be stale. The default is
	// Reader.
	Present   store.Reader
	Buckets   Buckets
	Changes   follow.Feed    // serves requests that follow many streams
	Awareness *awareness.Hub // default: a hub that is local to this handler
	// Control serves the subscription API, below the path segment __ds. The default responds
	// with 404.
	Control http.Handler

	Settings configured.Settings // bucket settings; default: none

	// LeadsOpen lets a large append skip the lookup that refuses it before its body is read. It
	// reports whether this node leads the stream's group, and has the stream as open. It asks no
	// other node. Default: always false.
	LeadsOpen func(name stream.Name) bool

	// IsTail lets a long-poll delay a read that would probably find nothing. A long-poll normally
	// reads the stream at once, and waits if there is no data. If IsTail returns true, the
	// long-polls of a stream call Reader at the same time, so Reader can answer them with one read.
	//
	// IsTail returns true if both of these hold:
	//   - The given offset is probably the tail of an open stream.
	//   - The stream's next change will wake the readers that wait through Options.Tails.
	//
	// Default: always false.
	IsTail func(name stream.Name, at stream.Offset) bool

	// Elsewhere forwards a request to another server. If it is set, the handler serves only reads
	// of streams itself, and passes all other requests to Elsewhere. The handler also passes on a
	// read for which Reader or Tails return store.ErrElsewhere. If Elsewhere returns an error, it
	// must not have written a response. Default: no forwarding.
	Elsewhere func(w http.ResponseWriter, r *http.Request) error

	// AccessSettings names the settings that configure Access. The upstream rejects forwarded
	// requests unless it has the same settings.
	AccessSettings []string

	LongPoll  time.Duration // longest wait of a long-poll
	Heartbeat time.Duration // longest silence on an SSE connection
	// Rotate is the longest duration of an SSE connection, reduced at random by up to a tenth.
	Rotate time.Duration
	// BodyWait is the longest wait for memory to hold a request body or a response. The default is
	// 2 s.
	BodyWait time.Duration

	// LiveReaders limits the long-polls and SSE connections of single streams. The default is
	// feed.DefaultWatches.
	LiveReaders int
	// Followers limits the requests that follow many streams, weighted by follow.Size. The default
	// is feed.DefaultWatches.
	Followers int

	MaxBody      int64  // bytes of one request body
	MaxBodySetBy string // what a refusal names as the origin of MaxBody; default: --max-body
	InFlight     int64  // bytes of all request bodies in memory
	MaxOverdraft int64  // bytes of the longest body that may exceed InFlight; 0: any

	Answers   int64 // bytes of all responses in memory
	PageBytes int64 // maximum bytes of a catch-up read

	Queued int64 // see follow.Options

	// Short reports whether the process is about to run out of memory. While it returns true, the
	// handler rejects new live reads, and bodies and responses above 4 KiB. It must not block.
	// Default: always false.
	Short func() bool
	// Waiting bounds the bytes of the large responses that wait for memory, because each may hold
	// its first piece already. Default: no limit.
	Waiting int64

	// PieceBytes is how many bytes of a page Reader holds in memory at a time. The default is
	// store.PieceBytes.
	PieceBytes int64

	Uncompressed bool // never compress responses
	CompressSSE  bool // also compress SSE, which breaks some proxies
	Uncached     bool // forbid all caching
	Private      bool // forbid shared caches to keep pages

	// Origins lists the origins of the web pages that may read and write. The default, "*", allows
	// all. The item origins.Loopback allows the pages on loopback.
	Origins []string
	// RefuseForeignReads refuses the reads of other pages, and not only their writes. Set it if
	// clients need no credential: a page could embed a stream, and its read would renew a TTL.
	RefuseForeignReads bool
	// Credentials lets browsers send cookies and client certificates, unless Origins has "*".
	Credentials bool
	// PublicURL is the server's URL, for Location headers; its origin may write even if not in
	// Origins.
	PublicURL string

	Now    func() time.Time // default time.Now
	Random func(n int) int  // uniform in [0, n); default math/rand
	Logger *slog.Logger     // logs errors that are not in errorTable
}

// Defaults of Options.
const (
	DefaultLongPoll  = 30 * time.Second
	DefaultHeartbeat = 15 * time.Second
	DefaultRotate    = time.Minute
	DefaultMaxBody   = 32 << 20
	DefaultInFlight  = 256 << 20
	DefaultAnswers   = 256 << 20
	DefaultPageBytes = 256 << 20
	AllOrigins       = "*"
)

func (o Options) withDefaults() Options {
	o.LongPoll = cmp.Or(o.LongPoll, DefaultLongPoll)
	o.Heartbeat = cmp.Or(o.Heartbeat, DefaultHeartbeat)
	o.Rotate = cmp.Or(o.Rotate, DefaultRotate)
	o.BodyWait = cmp.Or(o.BodyWait, 2*time.Second)
	o.LiveReaders = cmp.Or(o.LiveReaders, feed.DefaultWatches)
	o.Followers = cmp.Or(o.Followers, feed.DefaultWatches)
	o.MaxBody = cmp.Or(o.MaxBody, DefaultMaxBody)
	o.MaxBodySetBy = cmp.Or(o.MaxBodySetBy, "--max-body")
	o.InFlight = cmp.Or(o.InFlight, DefaultInFlight)
	o.Answers = cmp.Or(o.Answers, DefaultAnswers)
	o.PageBytes = cmp.Or(o.PageBytes, DefaultPageBytes)
	o.PieceBytes = cmp.Or(o.PieceBytes, store.PieceBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if len(o.Origins) == 0 {
		o.Origins = []string{AllOrigins}
	}
	if o.Present == nil {
		o.Present = o.Reader
	}
	if o.Settings == nil {
		o.Settings = configured.NoSettings{}
	}
	if o.Awareness == nil {
		o.Awareness = awareness.New(awareness.Options{Feed: o.Changes, Head: func(ctx context.Context, name stream.Name) (stream.Info, error) {
			return o.Present.Head(ctx, name)
		}})
	}
	if o.Control == nil {
		o.Control = http.HandlerFunc(noControl)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Random == nil {
		o.Random = rand.IntN
	}
	if o.Short == nil {
		o.Short = func() bool { return false }
	}
	if o.LeadsOpen == nil {
		o.LeadsOpen = func(stream.Name) bool { return false }
	}
	if o.IsTail == nil {
		o.IsTail = func(stream.Name, stream.Offset) bool { return false }
	}
	return o
}
