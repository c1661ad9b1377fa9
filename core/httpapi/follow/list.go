package follow

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/awareness"
	"ursula/core/base/dirty"
	"ursula/core/feed"
	"ursula/core/stream"
)

// List sends one SSE client the data of a list of streams. The client chooses a start offset for
// each stream.
type List struct {
	server *Server
	client *Client
	// cursors has one cursor per stream, in request order. Up to half may belong to dropped
	// streams.
	cursors  []*cursor
	refused  []refusal // unreadable streams, kept until their error events are sent
	inbox    inbox
	reads    reads
	channels channels
	conn     *conn
	changes  *feed.Follower

	open    Size // size of the streams that are still followed
	untried int  // cursors whose first read has not ended
	failed  []*cursor
	retry   <-chan time.Time // nil while l.failed is empty

	recheck chan struct{}
	// overdue ends the request if a pending Recheck is not handled in time.
	overdue atomic.Pointer[time.Timer]
}

// refusal records a stream of the list that the client was not allowed to read when the request
// began, and the error to report for it.
type refusal struct {
	key     awareness.Key // key.Channel is empty for a stream
	problem *Problem
}

// refusalOverhead is the size of a refusal struct in bytes, not counting the text of the stream's
// name.
const refusalOverhead = 48

// List prepares a request that follows the given streams and awareness channels, which must be
// distinct. Call Run on the result to serve the request. Until then, the result holds no resources,
// and client.Send and client.Load need not be set.
//
// A stream that the client may not read does not make List fail; Run reports it in an event. List
// fails only if client.MayFollow refuses the whole request.
func (s *Server) List(client *Client, starts []Start, channels ...ChannelStart) (*List, error) {
	l := &List{server: s, client: client, recheck: make(chan struct{}, 1)}
	// Most refusals have equal problems, so they share one copy.
	problems := make(map[Problem]*Problem)
	for _, start := range starts {
		if l.admit(awareness.Key{Stream: start.Name}, problems) {
			l.cursors = append(l.cursors, &cursor{Start: start})
			l.open = Size{l.open.Streams + 1, l.open.NameBytes + len(start.Name)}
		}
	}
	l.untried, l.channels.list = len(l.cursors), l
	for _, start := range channels {
		if l.admit(start.Key, problems) {
			l.channels.add(start)
		}
	}
	if len(l.refused) > 0 {
		if err := client.MayFollow(); err != nil {
			// The credential itself is refused, so fail the request instead of each stream.
			return nil, err
		}
	}
	l.inbox = inbox{cursors: slices.Clone(l.cursors), signal: make(chan struct{}, 1), mem: s.allowance(client)}
	slices.SortFunc(l.inbox.cursors, func(a, b *cursor) int { return cmp.Compare(a.Name, b.Name) })
	return l, nil
}

// admit reports whether an entry of the list may be followed. If not, it records the refusal.
func (l *List) admit(key awareness.Key, problems map[Problem]*Problem) bool {
	err := l.client.MayRead(key.Stream)
	if err == nil {
		return true
	}
	p := l.server.options.Explain(key.Stream, err)
	if p.Temporary {
		return true
	}
	if problems[p] == nil {
		problems[p] = new(p)
	}
	l.refused = append(l.refused, refusal{key, problems[p]})
	return false
}

// Size returns the number of streams that the List currently follows, and the total length of their
// names. Streams that were refused or dropped do not count.
func (l *List) Size() Size { return l.open }

// RefusedBytes returns the bytes of memory that l.refused takes. That slice holds the streams that
// the client asked for but may not read, until Run has sent their error events.
func (l *List) RefusedBytes() (bytes int64) {
	for _, r := range l.refused {
		bytes += int64(len(r.key.Stream) + len(r.key.Channel) + refusalOverhead)
	}
	return bytes
}

// Run sends events until ctx is canceled, the connection ends, or no stream is left to follow. A
// stream is followed until it is closed or fails.
//
// Run begins by sending an error event for each stream that the client may not read. It then calls
// refusalsSent, so that the caller can release the memory that it reserved for those streams (see
// RefusedBytes).
func (l *List) Run(ctx context.Context, refusalsSent func()) {
	ctx, l.conn = l.server.open(ctx, l.client)
	l.reads = newReads(l.server, l.client)
	l.client.Send = l.reads.shares.timed(l.client.Send, l.reads.busy)
	l.client.Begin = l.reads.shares.timed(l.client.Begin, l.reads.busy)
	defer func() { l.reads.abandon(l.cursors) }()
	defer l.channels.close()
	defer l.conn.close()
	for i := 0; i < len(l.refused) && ctx.Err() == nil; i++ {
		r := &l.refused[i]
		l.conn.event("error", failure{Stream: r.key.Stream.Path(), Channel: r.key.Channel, Problem: *r.problem})
	}
	l.refused = nil
	refusalsSent()

	l.changes = l.server.options.Feed.Follow(&l.inbox)
	for _, c := range l.cursors {
		l.changes.Add(feed.Stream(c.Name))
	}
	defer func() {
		for _, c := range stillOpen(l.cursors) {
			l.changes.Remove(feed.Stream(c.Name))
			c.hold.Release()
		}
		l.inbox.clear()
	}()
	l.changes.Await(ctx)
	// Discard the changes so far; the reads that readAll schedules will see their data.
	l.inbox.clear()
	l.readAll()
	l.startReads(ctx)
	l.startEarlyReads(ctx)
	for ctx.Err() == nil && l.open.Streams > 0 {
		l.step(ctx)
	}
}

// recheckWithin is how soon after a call of Recheck the List must have checked the client's
// permissions. A List can miss this deadline, because it does nothing else while a send is blocked
// on a slow client. If it does, the request is ended, so that the client cannot keep receiving a
// stream that it may no longer read.
const recheckWithin = 3 * time.Second

// Recheck tells Run to check again, for each stream in the list, whether the client may read it.
// Recheck does not wait for the check. It may be called while Run is running, but not from two
// goroutines at once.
func (l *List) Recheck() {
	if l.overdue.Load() == nil {
		l.overdue.Store(time.AfterFunc(recheckWithin, func() { l.client.Holder.Evict() }))
	}
	dirty.Wake(l.recheck)
}

// checkAll performs the permission check that Recheck asks for, and drops the streams that the
// client may no longer read. Recheck has started a timer that ends the request if the check is
// late. checkAll stops that timer when it is done.
func (l *List) checkAll(ctx context.Context) {
	overdue := l.overdue.Swap(nil)
	for _, c := range l.cursors {
		if c.phase != done && ctx.Err() == nil {
			l.mayRead(c)
		}
	}
	l.channels.checkAll(ctx)
	if overdue != nil && ctx.Err() == nil {
		overdue.Stop()
	}
}

// startReads starts queued reads, as far as there is room for them.
func (l *List) startReads(ctx context.Context) {
	for ctx.Err() == nil && (l.reads.startNext(ctx, l.beginRead) || l.reads.startHot(ctx, l.beginRead)) {
	}
}

// beginRead reports whether a dequeued stream is still to be read, and if so marks it as being
// read.
func (l *List) beginRead(c *cursor) bool {
	if c.phase != queued { // the stream was dropped while it was queued
		return false
	}
	c.phase = idle
	if !l.mayRead(c) {
		return false
	}
	c.phase, c.again = reading, false
	return true
}

// startEarlyReads starts the first reads that startReads has left, as far as there is room for
// them.
func (l *List) startEarlyReads(ctx context.Context) {
	for n := 0; n < maxEarlyReads && len(l.reads.backlog) > 0 && ctx.Err() == nil; n++ {
		c := l.reads.backlog[0]
		if l.conn.MayRead(c.Name) != nil || !l.reads.startEarly(ctx, c) {
			// startReads deals with a refusal.
			return
		}
		c.phase, l.reads.backlog = reading, l.reads.backlog[1:]
	}
}

// step is one iteration of the loop in Run. It starts queued reads. Then it waits for one event:
// new changes, a finished read, activity on an awareness channel, a Recheck, or a timer.
func (l *List) step(ctx context.Context) {
	l.startReads(ctx)
	l.channels.start(ctx)
	if l.untried == 0 {
		l.conn.beginLifetime()
	}
	if l.reads.ready.Load() == 0 {
		l.conn.flush()
	}
	if l.open.Streams == 0 {
		return
	}
	select {
	case <-l.inbox.signal:
		l.takeChanges(ctx)
	case r := <-l.reads.results:
		l.finishRead(ctx, &r)
	case r := <-l.reads.early:
		l.finishRead(ctx, &r)
	case <-l.reads.metCold:
		l.reads.hasCold = true
	case <-l.channels.signal():
		l.channels.deliver(ctx)
	case o := <-l.channels.opened:
		l.channels.takeOpened(ctx, o)
	case <-l.channels.retry:
		l.channels.retryFailed()
	case <-l.recheck:
		l.checkAll(ctx)
	case <-l.retry:
		for _, c := range l.failed {
			queue := l.reads.backlogOf(c)
			*queue = append(*queue, c)
		}
		l.failed, l.retry = nil, nil
	case <-l.conn.tick.C:
		l.conn.heartbeat()
	case <-ctx.Done():
	}
}

// mayRead asks the access policy whether the client may still read a stream. It is called before
// bytes are read or sent, so that a revocation takes effect at once.
//
// If the client has lost the permission to follow streams at all (Client.MayFollow), mayRead ends
// the connection. If only this stream is refused, mayRead drops it from the list. After a temporary
// error, the stream stays in the list and is checked again later.
func (l *List) mayRead(c *cursor) bool {
	err := l.conn.MayRead(c.Name)
	switch {
	case err == nil:
		return true
	case l.conn.MayFollow() != nil:
		// The credential is refused: disconnect; the client gets the error on reconnecting.
		c.phase = queued
		l.conn.end()
	case c.phase == idle || !l.server.options.Explain(c.Name, err).Temporary:
		l.fail(c, err, nil)
	default: // a temporary error; the stream's pending read checks the permission again
	}
	return false
}

func (l *List) takeChanges(ctx context.Context) {
	changes, flagged, gap := l.inbox.take()
	defer l.inbox.releaseTaken()
	for i := range changes {
		switch c, e := changes[i].cursor, &changes[i].Change; {
		case ctx.Err() != nil || c.covers(e):
		case !c.isContiguous(e):
			if e.Gone || c.id != 0 && e.ID != c.present {
				l.reads.endCatchUp(c)
			}
			l.reread(c, &l.reads.changed)
		case l.mayRead(c):
			l.deliverChange(c, e)
		}
	}
	for _, c := range flagged {
		l.reads.endCatchUp(c) // the dropped change may have been a deletion
		l.reread(c, &l.reads.changed)
	}
	if gap {
		l.readAll()
	}
}

// deliverChange sends a change that begins at the client's offset. The inbox has reserved its data,
// but not a copy with offsets. Without free memory for that copy, a read delivers the change.
func (l *List) deliverChange(c *cursor, e *stream.Event) {
	if c.offsets {
		if size := stream.SizeWithOffsets(e.Data); size > freeBuffer {
			release, reserved := l.conn.ReserveBuffer(size)
			if !reserved {
				l.reread(c, &l.reads.changed)
				return
			}
			defer release()
		}
	}
	l.deliver(c, c.takeChange(e), false)
}

func (l *List) readAll() {
	for _, c := range l.cursors {
		l.reads.endCatchUp(c)
		l.reread(c, &l.reads.backlog)
	}
}

// reread schedules a new read of a stream. If the stream is idle, reread adds it to the given
// queue. If the stream is being read, that read may have started too early to see the newest data.
// reread then sets c.again, so that another read follows.
func (l *List) reread(c *cursor, queue *[]*cursor) {
	switch c.phase {
	case idle:
		c.phase = queued
		*queue = append(*queue, c)
	case reading:
		c.again = true
	}
}

func (l *List) finishRead(ctx context.Context, r *result) {
	l.reads.unshare(r) // before a write can block; a list sends only one page at a time
	if ctx.Err() == nil && r.cursor.phase != done {
		l.takeResult(r)
	}
	l.reads.finish(r)
}

func (l *List) takeResult(r *result) {
	c := r.cursor
	c.cold = r.cold && (r.err != nil || !r.page.AtTail)
	if r.err == errGivenUp && c.id != 0 && !c.lagging {
		c.phase = idle
		l.reread(c, &l.reads.changed)
		return
	}
	if r.err == errLargePage || r.err == errCold || r.err == errGivenUp {
		c.phase = idle
		l.reread(c, l.reads.backlogOf(c))
		return
	}
	if r.err != nil {
		l.fail(c, r.err, r.resume)
		return
	}
	c.phase = idle
	if !l.mayRead(c) {
		return
	}
	// If the page has no data, the client normally gets no SSE event. There are two exceptions: the
	// first read of the stream, which gives the client its offset, and a read that shows that a
	// lagging client has caught up.
	notify := c.id == 0 || c.lagging && r.page.UpToDate()
	c.delayed, c.lagging = false, !r.page.UpToDate()
	l.markTried(c)
	if c.hold == nil {
		c.hold = l.server.options.Renewals.Hold(c.Name, &r.page.Info)
	}
	p := c.takePage(r.page, r.data)
	if r.inPieces {
		p.pieces = r.page
	}
	l.deliver(c, p, notify)
	switch {
	case c.phase == done:
	case !r.page.AtTail:
		l.reread(c, l.reads.backlogOf(c))
	case c.lagging:
		// The tail that the read saw may be outdated, and the feed may never report the missed
		// appends.
		l.retryLater(c)
	case c.again:
		l.reread(c, &l.reads.changed)
	}
}

// deliver sends p to the client as an SSE data event. It skips an event that has no data, unless
// the event reports that the stream is closed, or the argument named always is true. If the stream
// is closed, deliver then drops it from the list.
func (l *List) deliver(c *cursor, p part, always bool) {
	if len(p.data) > 0 || p.pieces != nil || p.closed || always {
		c.send(l.conn, p)
	}
	if p.closed {
		l.drop(c)
	}
}

// failure is the JSON data of the SSE events "error" and "delayed", which report that a stream
// cannot be read.
type failure struct {
	Stream  string `json:"stream_id"`
	Channel string `json:"awareness,omitempty"`
	Problem
	Resume string `json:"next_offset,omitempty"`
}

// fail reports a read error to the client. After a temporary error it schedules a retry, and
// otherwise it drops the stream from the list. If the resume offset is not nil, it tells the client
// where it could continue.
func (l *List) fail(c *cursor, err error, resume *stream.Offset) {
	f := failure{Stream: c.Name.Path(), Problem: l.server.options.Explain(c.Name, err)}
	if resume != nil {
		f.Resume = resume.String()
	}
	l.markTried(c)
	if !f.Temporary {
		l.drop(c)
		l.conn.event("error", f)
		return
	}
	if !c.delayed {
		l.conn.event("delayed", f)
	}
	c.delayed, c.lagging = true, true
	l.retryLater(c)
}

func (l *List) retryLater(c *cursor) {
	c.phase = queued
	l.failed = append(l.failed, c)
	if l.retry == nil {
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
	c.hold.Release()
	l.reads.endCatchUp(c)
	l.open = Size{l.open.Streams - 1, l.open.NameBytes - len(c.Name)}
	l.changes.Remove(feed.Stream(c.Name))
	l.client.Shrink(l.open)
	if l.open.Streams-l.channels.open <= len(l.cursors)/2 {
		l.cursors = stillOpen(l.cursors)
		l.inbox.forget()
	}
}

// stillOpen returns a new slice of the cursors whose streams are still followed.
func stillOpen(cursors []*cursor) (open []*cursor) {
	for _, c := range cursors {
		if c.phase != done {
			open = append(open, c)
		}
	}
	return open
}
