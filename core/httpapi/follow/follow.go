// Package follow sends many streams to one SSE client: the bytes of a list of streams (List), or the states of all
// streams with a prefix (Prefix). docs/following.md describes the events.
//
// Both add their keys to the change feed, wait until the nodes know them, and read afterwards. So every change shows in
// a read, is reported, or is followed by a gap, after which everything is read again.
//
// Invariants:
//   - a List sends the bytes of each stream once and in order. It uses the data of a change only if that begins at
//     the client's offset, and otherwise reads the stream;
//   - a Prefix takes states from linearizable reads only, one read of a name at a time, because changes may be out of order;
//   - a slow client holds a bounded number of changes and pages. Further changes become a flag, or a gap.
//
// The package does not know HTTP or the access policy.
package follow

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/feed"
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

// Problem is what a GET would tell a client about an error.
type Problem struct {
	Status    int    `json:"status"`
	Code      string `json:"code"`
	Detail    string `json:"detail,omitempty"`
	Temporary bool   `json:"-"` // the same read may succeed soon
}

// Options configure a Server. All are required.
type Options struct {
	Feed    Feed
	Reader  store.Reader // of pages, which may be of a past state
	Present store.Reader // linearizable
	Lister  Lister
	Explain func(stream.Name, error) Problem

	Heartbeat time.Duration // longest silence on a connection
	Requests  int           // most at a time; a list counts once for every StreamsPerRequest streams
}

// Client is the connection and the permissions of one request. Only Load is called concurrently.
type Client struct {
	// Send writes whole events. It fails if the client has left or does not read.
	Send func([]byte) error
	// Load returns the bytes of a page, and accounts for their memory until release is called.
	Load func(context.Context, *store.Page) (data []byte, release func(), err error)
	// MayRead returns the error of a GET of a stream that the client may not read now.
	MayRead func(stream.Name) error
	// MayFollow reports whether the request itself would still be allowed.
	MayFollow func() bool
	// Lifetime is how long the connection lasts after all streams have been reported once.
	Lifetime time.Duration
}

const (
	// MaxStreams is the length of the longest list.
	MaxStreams = 10_000

	// StreamsPerRequest is how many streams of a list count as one request: they take about as much memory.
	StreamsPerRequest = 10

	// maxQueued bounds the bytes of the changes that wait for one client, and maxAllQueued of those for all.
	maxQueued    = 256 << 10
	maxAllQueued = 64 << 20

	// changeOverhead is the memory of a waiting change without its name and data.
	changeOverhead = 96

	// retryEvery is the pause before a read that failed temporarily is repeated.
	retryEvery = time.Second
)

// Server holds the limits that all clients share. Its methods may be called concurrently.
type Server struct {
	options  Options
	requests budget
	queued   budget // bytes
	buffers  buffer.Pool
}

// New returns a server without clients.
func New(o Options) *Server {
	s := &Server{options: o}
	s.requests.limit, s.queued.limit = int64(o.Requests), maxAllQueued
	return s
}

// admit counts n requests in. The error wraps feed.ErrTooManyWaiters.
func (s *Server) admit(n int) error {
	if !s.requests.take(n) {
		return fmt.Errorf("%w: --max-waiters allows %d requests for many streams on this server, and this one counts as %d",
			feed.ErrTooManyWaiters, s.requests.limit, n)
	}
	return nil
}

// budget is a counter with a limit, for callers that must not wait.
type budget struct {
	limit int64
	used  atomic.Int64
}

func (b *budget) take(n int) bool {
	if b.used.Add(int64(n)) > b.limit {
		b.give(n)
		return false
	}
	return true
}

func (b *budget) give(n int) { b.used.Add(-int64(n)) }

// allowance is one client's share of the memory for waiting changes. Its owner locks it.
type allowance struct {
	all  *budget
	used int
}

func (a *allowance) take(bytes int) bool {
	if a.used+bytes > maxQueued || !a.all.take(bytes) {
		return false
	}
	a.used += bytes
	return true
}

func (a *allowance) release() {
	a.all.give(a.used)
	a.used = 0
}
