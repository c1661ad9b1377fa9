package store

import (
	"context"
	"time"

	"ursula/core/stream"
)

// ConfirmedFor is how long a catch-up relies on a leader's confirmation. It bounds how long the
// catch-up misses a deletion or a trim.
const ConfirmedFor = time.Second

// CatchUp reads consecutive pages of one stream for a client that reads on to the tail. The pages
// share one Source, and with it what that has read ahead. Those that end before the tail also share
// one confirmation by the leader. A page that reaches the tail is always confirmed on its own.
//
// Each page passes through the whole Reader, so it is the page that a plain read would return. The
// zero value is ready for use. A CatchUp and its pages are for one goroutine at a time.
type CatchUp struct {
	shared *sharedSource // nil if there is none
	// confirmed is when the read that confirmed shared.info began; zero if the next page needs a
	// confirmation.
	confirmed time.Time

	// These describe the call of Read in progress.
	began    time.Time
	trusting bool // the read may rely on the last confirmation
}

// Read returns the next page. The caller has released the previous one.
func (c *CatchUp) Read(ctx context.Context, r Reader, name stream.Name, q ReadRequest) (*Page, error) {
	q.CatchUp = c
	if c.mayTrust(&q) {
		tail := c.shared.info.Tail
		c.trusting = true
		page, err := r.Read(ctx, name, q)
		c.trusting = false
		if err != nil || page.Next < tail && !page.AtTail {
			return page, err
		}
		page.Release() // a large message or append has extended it to the tail
	}
	c.began, c.confirmed = time.Now(), time.Time{}
	return r.Read(ctx, name, q)
}

// mayTrust reports whether the last confirmation is recent, and the page is likely to end before
// the tail that it saw.
func (c *CatchUp) mayTrust(q *ReadRequest) bool {
	if c.confirmed.IsZero() || time.Since(c.confirmed) >= ConfirmedFor || q.Now || q.Earliest {
		return false
	}
	info := &c.shared.info
	from := info.Resolve(q.From).Position
	return from < info.Tail && q.Max < info.Tail-from
}

// Doubt makes the next page ask the leader. Call it if the stream may have been deleted, such as
// after a gap of the change feed.
func (c *CatchUp) Doubt() { c.confirmed = time.Time{} }

// Close releases the source. Call it at the tail, and when the client has left. A later Read begins
// a new catch-up.
func (c *CatchUp) Close() {
	if c.shared != nil {
		c.shared.Close()
	}
	c.shared, c.confirmed = nil, time.Time{}
}

// Source is for implementations of Reader. It returns the source of a page that begins at a
// position of the stream in info: that of the previous page if it fits, and otherwise the result of
// open, which must implement AppendEnds. The caller closes it as usual.
//
// origin is a comparable value that tells apart sources which cannot replace each other. c may be
// nil.
func (c *CatchUp) Source(origin any, info *stream.Info, from uint64, open func() Source) Source {
	if c == nil {
		return open()
	}
	// A source from before a trim would keep the trimmed bytes in memory.
	if s := c.shared; s == nil || s.origin != origin || s.info.ID != info.ID || s.info.First != info.First || from >= s.horizon {
		opened := open()
		c.Close()
		c.shared = &sharedSource{Source: opened, origin: origin, info: *info, horizon: info.Tail, users: 1}
	}
	if !c.trusting {
		c.shared.info, c.confirmed = *info, c.began
	}
	c.shared.users++
	return c.shared
}

// Confirmed is for implementations of Reader. If a read need not ask the leader, it returns the
// state that origin last passed to Source, and the source that it opened. Otherwise it returns nil.
// c may be nil.
func (c *CatchUp) Confirmed(origin any) (*stream.Info, Source) {
	if c == nil || !c.trusting || c.confirmed.IsZero() || c.shared.origin != origin {
		return nil, nil
	}
	return &c.shared.info, c.shared.Source
}

// Last is for implementations of Reader. It returns the source that was opened last, or nil. c may
// be nil.
func (c *CatchUp) Last() Source {
	if c == nil || c.shared == nil {
		return nil
	}
	return c.shared.Source
}

// Origin is for a Reader that chooses among others. It returns the origin of the source that has
// served the pages before an offset and also has the next one, or nil. c may be nil.
func (c *CatchUp) Origin(from stream.Offset) any {
	if c == nil || c.shared == nil || c.shared.info.Resolve(from).Position >= c.shared.horizon {
		return nil
	}
	return c.shared.origin
}

// sharedSource is a Source that stays open until its CatchUp and all of its pages have closed it.
type sharedSource struct {
	Source
	origin  any
	info    stream.Info
	horizon uint64 // the tail when it was opened
	users   int
}

// AppendEnd implements AppendEnds.
func (s *sharedSource) AppendEnd(ctx context.Context, from, to uint64) (uint64, error) {
	return s.Source.(AppendEnds).AppendEnd(ctx, from, to)
}

// Close implements Source.
func (s *sharedSource) Close() {
	if s.users--; s.users == 0 {
		s.Source.Close()
	}
}
