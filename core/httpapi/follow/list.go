package follow

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
)

// List follows streams, each from its own offset.
type List struct {
	server  *Server
	cost    int
	cursors []cursor
	inbox   inbox
	reads   reads
	conn    *conn

	open    int // cursors that are not done
	untried int // cursors whose first read has not ended
	failed  []*cursor
	retry   <-chan time.Time // nil while failed is empty
}

// nameBytesPerRequest is the length of names for which a list counts as one more request.
const nameBytesPerRequest = 4 << 10

// List admits a request for streams with distinct names. The caller calls Close. The error wraps feed.ErrTooManyWaiters.
func (s *Server) List(starts []Start) (*List, error) {
	nameBytes := 0
	for i := range starts {
		nameBytes += len(starts[i].Name)
	}
	cost := max((len(starts)+StreamsPerRequest-1)/StreamsPerRequest, nameBytes/nameBytesPerRequest)
	if err := s.admit(cost); err != nil {
		return nil, err
	}
	l := &List{server: s, cost: cost, cursors: make([]cursor, len(starts)), open: len(starts), untried: len(starts)}
	l.inbox = inbox{cursors: make([]*cursor, len(starts)), signal: make(chan struct{}, 1), room: allowance{all: &s.queued}}
	for i, start := range starts {
		l.cursors[i].Start = start
		l.inbox.cursors[i] = &l.cursors[i]
	}
	slices.SortFunc(l.inbox.cursors, func(a, b *cursor) int { return cmp.Compare(a.Name, b.Name) })
	return l, nil
}

// Close ends the request.
func (l *List) Close() { l.server.requests.give(l.cost) }

// Run sends events until ctx or the connection ends, or every stream is closed or has failed.
func (l *List) Run(ctx context.Context, client Client) {
	ctx, l.conn = l.server.open(ctx, client)
	l.reads = newReads(&l.server.options, client.Load)
	defer l.reads.abandon()
	defer l.conn.close()

	follower := l.server.options.Feed.Follow(&l.inbox)
	for i := range l.cursors {
		c := &l.cursors[i]
		if l.mayRead(c); c.phase != done {
			follower.Add(feed.Stream(c.Name))
		}
	}
	defer func() {
		for _, c := range l.inbox.cursors {
			follower.Remove(feed.Stream(c.Name))
		}
		l.inbox.take()
	}()
	follower.Await(ctx)
	l.inbox.take() // the first reads show all of it
	l.readAll()
	for ctx.Err() == nil && l.open > 0 {
		l.step(ctx)
	}
}

// step starts the reads that are due, and handles what happens next.
func (l *List) step(ctx context.Context) {
	for c := l.reads.next(); c != nil; c = l.reads.next() {
		if l.mayRead(c) {
			c.phase, c.again = reading, false
			l.reads.start(ctx, c)
		}
	}
	if l.untried == 0 {
		l.conn.beginLifetime()
	}
	if len(l.reads.results) == 0 {
		l.conn.flush()
	}
	if l.open == 0 {
		return
	}
	select {
	case <-l.inbox.signal:
		l.takeChanges()
	case r := <-l.reads.results:
		if ctx.Err() == nil {
			l.takeResult(&r)
		}
		l.reads.finish(&r)
	case <-l.retry:
		l.reads.backlog = append(l.reads.backlog, l.failed...)
		l.failed, l.retry = nil, nil
	case <-l.conn.tick.C:
		l.conn.heartbeat()
	case <-ctx.Done():
	}
}

// mayRead asks the access policy before bytes are read or sent, so a revocation takes effect at once.
func (l *List) mayRead(c *cursor) bool {
	err := l.conn.MayRead(c.Name)
	switch {
	case err == nil:
		return true
	case l.conn.MayFollow():
		l.fail(c, err, nil)
	default: // the client keeps the stream, and learns at its reconnect that it needs another credential
		c.phase = queued
		l.conn.end()
	}
	return false
}

func (l *List) takeChanges() {
	changes, flagged, gap := l.inbox.take()
	for i := range changes {
		switch c, e := changes[i].of, &changes[i].Change; {
		case c.covers(e):
		case !c.joins(e):
			l.reread(c, &l.reads.changed)
		case l.mayRead(c):
			l.deliver(c, c.takeChange(e), false)
		}
	}
	for _, c := range flagged {
		l.reread(c, &l.reads.changed)
	}
	if gap {
		l.readAll()
	}
}

func (l *List) readAll() {
	for i := range l.cursors {
		l.reread(&l.cursors[i], &l.reads.backlog)
	}
}

// reread makes sure that a read of a stream begins after this call.
func (l *List) reread(c *cursor, queue *[]*cursor) {
	switch c.phase {
	case idle:
		c.phase = queued
		*queue = append(*queue, c)
	case reading:
		c.again = true
	}
}

func (l *List) takeResult(r *result) {
	c := r.of
	if r.err != nil {
		l.fail(c, r.err, r.resume)
		return
	}
	// An event without bytes is worth sending if it gives the client its first offset, or ends a backlog or a delay.
	news := c.id == 0 || c.behind && r.page.UpToDate()
	c.phase, c.delayed, c.behind = idle, false, !r.page.UpToDate()
	l.markTried(c)
	l.deliver(c, c.takePage(r.page, r.data), news)
	switch {
	case c.phase == done:
	case !r.page.AtTail:
		l.reread(c, &l.reads.backlog)
	case c.behind: // the page is of a past state, and no change may follow
		l.later(c)
	case c.again:
		l.reread(c, &l.reads.changed)
	}
}

// deliver sends a part that the cursor has taken. It sends one without bytes only at the end, or if always is true.
func (l *List) deliver(c *cursor, p part, always bool) {
	if len(p.data) > 0 || p.closed || always {
		c.send(l.conn, p)
	}
	if p.closed {
		l.drop(c)
	}
}

// failure is the data of the events "error" and "delayed".
type failure struct {
	Stream string `json:"stream_id"`
	Problem
	Resume string `json:"next_offset,omitempty"`
}

// fail drops a stream that cannot be read, or schedules a retry. resume is where the client could continue, or nil.
func (l *List) fail(c *cursor, err error, resume *stream.Offset) {
	f := failure{Stream: c.Name.Path(), Problem: l.server.options.Explain(c.Name, err)}
	if resume != nil {
		f.Resume = resume.String()
	}
	l.markTried(c)
	if !f.Temporary {
		l.conn.event("error", f)
		l.drop(c)
		return
	}
	if !c.delayed {
		l.conn.event("delayed", f)
	}
	c.delayed, c.behind = true, true
	l.later(c)
}

func (l *List) later(c *cursor) {
	c.phase = queued
	if l.failed = append(l.failed, c); l.retry == nil {
		l.retry = time.After(retryEvery)
	}
}

func (l *List) markTried(c *cursor) {
	if !c.tried {
		c.tried = true
		l.untried--
	}
}

func (l *List) drop(c *cursor) {
	c.phase = done
	l.open--
}
