// Package follow sends many streams to one SSE client: the bytes of a list of streams (List), or
// the states of all streams with a prefix (Prefix). docs/use/following.md describes the events.
//
// A request of either kind registers its streams or its prefix with the change feed. The feed
// passes the registration on to the nodes, which then report changes to those streams. The request
// starts to read only after all reachable nodes have the registration. So it misses no change:
// either a read sees the change, or the feed reports it. If the feed may have lost changes, it
// reports a gap, and the request reads everything again.
//
// Invariants:
//   - a List sends the bytes of each stream once and in order. It sends the data that comes with a
//     change only if the data begins at the client's offset. Otherwise it reads the stream;
//   - a Prefix never sends an older state of a stream after a newer one. Changes may arrive out of
//     order, so it takes only the stream's name from a change. It gets the state from a
//     linearizable lookup, and runs only one lookup of a stream at a time;
//   - the changes and pages that are kept for a slow client are bounded. If a change does not fit,
//     a List flags its stream to be read again, and a Prefix lists all streams again;
//   - queued changes and concurrent reads count against the client's share of the server's limits.
//     A stream that a List no longer follows does not count.
//
// The package does not know HTTP or the access policy.
package follow

import (
	"cmp"
	"context"
	"time"

	"ursula/core/awareness"
	"ursula/core/base/buffer"
	"ursula/core/base/fair"
	"ursula/core/base/quota"
	"ursula/core/feed"
	"ursula/core/httpapi/renewal"
	"ursula/core/store"
	"ursula/core/stream"
)

// Feed reports changes. *feed.Feed implements it.
type Feed interface {
	Follow(feed.Consumer) *feed.Follower
}

// Lister lists streams linearizably, in the order of their names.
type Lister interface {
	Streams(ctx context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error)
}

// Problem tells the client why one stream cannot be read. It has the status, code and detail with
// which a plain GET of that stream would fail.
type Problem struct {
	Status    int    `json:"status"`
	Code      string `json:"code"`
	Detail    string `json:"detail,omitempty"`
	Temporary bool   `json:"-"` // the same read may succeed soon
}

// Options configure a Server. All but Queued and ReadBytes are required.
type Options struct {
	Feed      Feed
	Reader    store.Reader // reads pages; its state may be outdated
	Present   store.Reader // looks up a stream's current state, linearizably
	Lister    Lister
	Awareness *awareness.Hub
	Renewals  *renewal.Keeper
	Explain   func(stream.Name, error) Problem

	Heartbeat time.Duration // longest silence on a connection
	Queued    int64         // bytes of changes that wait to be sent to all requests; default 64 MiB
	// ReadBytes sizes each of the limits that the reads of all lists share: on early reads, further
	// reads, hot reads and catch-ups. It also limits the listings of prefixes.
	ReadBytes int64
}

// Client connects one request to the HTTP layer; each request has its own. It holds the callbacks
// through which the request sends events, reserves memory and checks permissions. Load and Holder
// must be safe for concurrent use. The other functions are called by one goroutine at a time.
type Client struct {
	// Name identifies the client that is charged for the request.
	Name string
	// Holder.Evict ends the request. It is called, for example, when another client needs the
	// request's memory.
	Holder fair.Holder
	// Searches is the store.ReadRequest.Searches of each read.
	Searches store.Limiter
	// Shrink is called with the new size of a List whenever the List stops following a stream. The
	// request can then count for less against the limits on followed streams.
	Shrink func(Size)
	// Send writes one or more complete SSE events to the client. It fails if the client has
	// disconnected or has stopped reading.
	Send func([]byte) error
	// Begin writes bytes that end inside an event. If no Send completes the event, the client sees
	// the end of the connection as an error.
	Begin func([]byte) error
	// Load returns the bytes of a page, and accounts for their memory until release is called. Of a
	// large page of JSON it may load only the first piece. It then returns no data, and Page.Last
	// is false.
	Load func(context.Context, *store.Page) (data []byte, release func(), err error)
	// Advance loads the next piece of such a page. The client does not count as stalled meanwhile.
	Advance func(context.Context, *store.Page) error
	// Reserve charges the client for the given number of bytes of memory, until release is called.
	// It is for memory that Load does not cover, such as a listing that waits to be sent.
	Reserve func(ctx context.Context, bytes int64) (release func(), err error)
	// ReserveBuffer is like Reserve, for a buffer that is passed to Send or Begin. It does not
	// wait, and returns false if the memory is not free.
	ReserveBuffer func(size int) (release func(), ok bool)
	// MayRead returns nil if the client may read the stream now, and otherwise the error that a GET
	// of the stream would get.
	MayRead func(stream.Name) error
	// MayFollow authorizes the whole request again. It returns an error if the request is no longer
	// allowed.
	MayFollow func() error
	// Lifetime is how long the server keeps the connection open before the client must reconnect.
	// The time starts only after the client has been sent a first event for every stream.
	// Otherwise, with very many streams, every connection could end before the server has reached
	// the last stream.
	Lifetime time.Duration
}

const (
	// MaxStreams is the most streams that one List may follow.
	MaxStreams = 10_000

	// These limit the bytes of stream changes that wait to be sent: maxQueued for one request, and
	// maxAllQueued for all requests together.
	//
	// The first freeQueued bytes of each request do not count against maxAllQueued. So a request
	// whose queue stays that short never has to lock the shared budget, and can queue a change even
	// if that budget is exhausted.
	freeQueued   = 4 << 10
	maxQueued    = 256 << 10
	maxAllQueued = 64 << 20

	// changeOverhead estimates the bytes of memory that a queued change needs besides its name and
	// data.
	changeOverhead = 96

	// retryEvery is the pause before a read that failed temporarily is repeated.
	retryEvery = time.Second

	// pieceWait is how long a list waits inside an event for the next piece of a page, while it can
	// send nothing else. It allows for two requests of a second to a slow object store.
	pieceWait = 2500 * time.Millisecond

	// maxTurns is the most stream reads that may run at a time, for all requests together. It
	// bounds their CPU use. A read that takes longer than turnTime is presumably waiting for a disk
	// or another node, so it stops counting against this limit.
	maxTurns = 64
	turnTime = 10 * time.Millisecond

	// maxAllEarlyReads bounds the CPU use of early reads, which take no turns.
	maxAllEarlyReads = 2 * maxEarlyReads
)

// Size is the number of streams that a request follows, and the total length of their names. A
// request that follows a name prefix counts as following one stream, and so does each awareness
// channel of a list.
type Size struct{ Streams, NameBytes int }

// Slots returns how many slots a request of this size takes: one for every 10 streams, or one for
// every 4 KiB of names if that is more. A slot here is a unit of capacity, unrelated to the hash
// slots of stream names. All List and Prefix requests share a fixed number of slots, which bounds
// their memory.
func (s Size) Slots() int { return max((s.Streams+9)/10, s.NameBytes/(4<<10)) }

// Server serves List and Prefix requests, and holds the limits on memory and concurrent reads that
// they all share. Its methods may be called concurrently.
type Server struct {
	options  Options
	queued   *fair.Budget // bytes
	turns    *fair.Budget
	listings *fair.Budget // pages of a prefix that are being fetched, or wait for memory
	buffers  buffer.Pool

	early    *quota.Counter // early reads
	further  *quota.Counter // pages in progress beyond each list's own
	hot      *quota.Counter // hot reads beyond each list's first
	slow     *quota.Counter // hot reads counted in hot that belong to slow lists
	catchUps *quota.Counter // catch-up reads beyond each list's first
}

// New returns a Server with the given options.
func New(o Options) *Server {
	pages := o.ReadBytes / turnBytes
	return &Server{
		options:  o,
		queued:   fair.New(cmp.Or(o.Queued, maxAllQueued)),
		turns:    fair.New(maxTurns),
		listings: fair.New(max(o.ReadBytes/(pageStreams*infoOverhead), 1)),
		early:    quota.NewCounter(min(max(pages, 1), maxAllEarlyReads)),
		further:  quota.NewCounter(max(pages, maxReads)),
		hot:      quota.NewCounter(max(pages/4, maxReads)),
		slow:     quota.NewCounter(max(pages, maxReads) / 4),
		catchUps: quota.NewCounter(max(pages, maxCatchUps)),
	}
}

// inTurn runs the read callback under the server's limit of maxTurns concurrent reads. At that
// limit it waits for its turn, and returns ctx.Err() if ctx ends first. Each client gets an equal
// share of the turns, no matter how many of its reads are waiting.
func (s *Server) inTurn(ctx context.Context, client *Client, read func() error) error {
	turn := s.turns.Claim(client.Name, nil)
	if !turn.Grow(ctx, 1, fair.NeverEvict) {
		return ctx.Err()
	}
	defer turn.Release()
	defer time.AfterFunc(turnTime, turn.Release).Stop()
	return read()
}

// allowance tracks the memory of the stream changes that are queued for one request. It charges
// that memory to a budget that all requests share (Server.queued). An allowance has no lock: the
// struct that contains it must guard it.
type allowance struct {
	claim fair.Claim // covers the bytes beyond freeQueued
	used  int
}

func (s *Server) allowance(client *Client) allowance {
	return allowance{claim: s.queued.Claim(client.Name, client.Holder)}
}

func (a *allowance) take(bytes int) bool {
	counted := min(bytes, a.used+bytes-freeQueued)
	if a.used+bytes > maxQueued || counted > 0 && !a.claim.GrowOrEvict(int64(counted)) {
		return false
	}
	a.used += bytes
	return true
}

// shrinkTo records that the request's queue has shrunk to the given number of bytes. The memory
// that the queue no longer uses goes back to the budget that all requests share.
func (a *allowance) shrinkTo(bytes int) {
	if a.used > freeQueued {
		a.claim.Shrink(int64(max(0, bytes-freeQueued)))
	}
	a.used = bytes
}
