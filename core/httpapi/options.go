package httpapi

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/follow"
	"ursula/core/store"
	"ursula/core/stream"
)

// Tails lets live readers wait. Watch returns feed.ErrTooManyWaiters at its limit.
type Tails interface {
	Watch(stream.Name) (*feed.Watch, error)
	WakeAll() // wakes all watches
}

// Options configure a Handler. Access, Reader, Tails and, without Elsewhere, Writer, Buckets and Changes are required;
// a zero field elsewhere takes its default.
type Options struct {
	Access  access.Policy
	Writer  store.Writer
	Reader  store.Reader
	Tails   Tails
	Records store.Seeker // finds records by their number; without it, reads by record need another server
	Present store.Reader // for writes, attributes and the like, which Reader may know in a past state; default: Reader
	Buckets Buckets
	Changes follow.Feed  // for requests that follow many streams
	Control http.Handler // serves requests below __ds; default: 404

	// IsTail reports whether the tail of an open stream is probably at an offset, and an event will tell
	// Tails of the next change. A long-poll from there reads the stream after its wait instead of before:
	// readers whom one event has woken can share a read. Default: nothing is known.
	IsTail func(name stream.Name, at stream.Offset) bool

	// Level returns the cluster's feature version. It must not block. Default: that of this build.
	Level func() uint64

	// Elsewhere passes requests on to another server: all but reads of streams, and those for which
	// Reader or Tails return store.ErrElsewhere. After an error it has written nothing. Default: there
	// is no other server.
	Elsewhere func(w http.ResponseWriter, r *http.Request) error

	LongPoll  time.Duration // longest wait of a long-poll
	Heartbeat time.Duration // longest silence on an SSE connection
	Rotate    time.Duration // longest duration of an SSE connection; up to a tenth is taken off
	BodyWait  time.Duration // longest wait for memory; default 2 s

	LiveReaders int // most long-polls and SSE connections of single streams; default feed.DefaultWatches
	Followers   int // most requests that follow many streams, a list counting as in follow.Size; default feed.DefaultWatches

	MaxBody  int64 // bytes of one request body
	InFlight int64 // bytes of all request bodies in memory

	Answers   int64 // bytes of all responses in memory
	PageBytes int64 // most bytes of a catch-up read

	PieceBytes int64 // of a page that Reader has in memory at a time; default store.PieceBytes

	Uncompressed bool // never compress responses
	Uncached     bool // forbid all caching
	Private      bool // forbid shared caches to keep pages

	Origins     []string // of the web pages that may read and write; default: all, "*"
	Credentials bool     // browsers may send cookies and client certificates; not with "*"
	PublicURL   string   // of the server, for Location headers; its pages may write, too

	Now    func() time.Time // default time.Now
	Random func(n int) int  // uniform in [0, n); default math/rand
	Logger *slog.Logger     // of errors that are not in the table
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
	if o.Control == nil {
		o.Control = http.HandlerFunc(noControl)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Random == nil {
		o.Random = rand.IntN
	}
	if o.Level == nil {
		o.Level = func() uint64 { return stream.Level }
	}
	if o.IsTail == nil {
		o.IsTail = func(stream.Name, stream.Offset) bool { return false }
	}
	return o
}
