package follow

import (
	"context"
	"errors"
	"sync/atomic"

	"ursula/core/base/dirty"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/message"
)

const (
	// turnBytes is the most bytes that a List reads from one stream before it moves on to the next
	// stream. A read exceeds it only if a single JSON message is larger.
	turnBytes = 64 << 10

	// maxReads is the most pages that one request may have in progress: being read, or waiting to
	// be sent. The read of reads.ownSecond may exceed it. The same limit applies separately to hot
	// reads.
	maxReads = 16

	// maxEarlyReads is how many more first reads a List may start at once. Together they wait once
	// for a group's leader and for the object store. They count against Options.ReadBytes instead
	// of maxReads and maxTurns.
	maxEarlyReads = 256

	// maxCatchUps is the most streams of one request that keep a store.CatchUp, and so what it has
	// read ahead, between their turns.
	maxCatchUps = 16
)

// reads schedules the reads of a List. It alternates between two queues: streams that were up to
// date and have just changed, and streams with a backlog. So a new change need not wait until every
// stream with a backlog has been served.
//
// Reads that wait for the object store can take all the room. So a list that has met cold bytes
// also tries its waiting streams with hot reads, which have room of their own and give up at cold
// bytes.
//
// It is not safe for concurrent use.
type reads struct {
	server *Server
	client *Client
	shares *shares

	// The channels have no buffer, so that a read can drop its page until the list takes it.
	ready   *atomic.Int64 // reads that have ended and are not finished
	results chan result
	// early carries the results of early reads, which a new change must not queue behind; nil while
	// none runs.
	early chan result

	changed, backlog []*cursor
	cold             []*cursor // streams with a backlog that hot reads need not try
	backlogFirst     bool
	coldFirst        bool
	hotBacklogFirst  bool // backlogFirst for hot reads
	running          int  // reads in progress, excluding early and hot reads
	runningHot       int
	runningEarly     int
	catchUps         int

	metCold chan struct{} // signaled by a read that turns to cold bytes
	hasCold bool          // metCold has been signaled

	// These have an element while a page that exceeds a piece has memory or waits for it. A list
	// sends one page at a time, so more would only keep that memory from other requests. A hot page
	// has its own, because a cold one may be waiting for the object store.
	largeHot, largeCold chan struct{}

	// Two reads need no room in Server.further; these say whether they are in progress. The first
	// serves both queues in turn. The second serves only streams that have just changed, so that
	// they do not wait for a slow read of a backlog.
	ownFirst, ownSecond bool
	ownHot              bool // the one hot read that needs no room in Server.hot is in use
}

type result struct {
	cursor *cursor
	// Unless inPieces is set, only the metadata of page is valid, and its bytes are in data.
	page     *store.Page
	data     []byte
	release  func()
	pages    *store.CatchUp // may be nil
	early    bool
	hot      bool          // the result comes from a hot read
	cold     bool          // the read met cold bytes
	large    chan struct{} // reads.largeHot or reads.largeCold, if it has an element there
	inPieces bool          // page is at its first piece, and is not released yet
	own      *bool         // reads.ownFirst, ownSecond or ownHot; nil for other reads
	share    *share        // the room of those other reads, until it is released

	err    error
	resume *stream.Offset // where the client could continue after err; may be nil
}

func newReads(s *Server, client *Client) reads {
	return reads{
		server:    s,
		client:    client,
		shares:    &shares{ofSlow: s.slow},
		ready:     new(atomic.Int64),
		results:   make(chan result),
		metCold:   make(chan struct{}, 1),
		largeHot:  make(chan struct{}, 1),
		largeCold: make(chan struct{}, 1),
	}
}

// busy reports whether a read is in progress.
func (rs *reads) busy() bool { return rs.running+rs.runningHot+rs.runningEarly > 0 }

// backlogOf returns the queue for a stream that has more to read.
func (rs *reads) backlogOf(c *cursor) *[]*cursor {
	if c.cold {
		return &rs.cold
	}
	return &rs.backlog
}

// inTurns returns one of two queues, alternating by turn while both have streams.
func inTurns(a, b *[]*cursor, turn *bool) *[]*cursor {
	if len(*a) > 0 && len(*b) > 0 {
		*turn = !*turn
	}
	if len(*a) == 0 || *turn && len(*b) > 0 {
		return b
	}
	return a
}

func dequeue(queue *[]*cursor) *cursor {
	c := (*queue)[0]
	if *queue = (*queue)[1:]; len(*queue) == 0 {
		*queue = nil
	}
	return c
}

// startNext begins the read of the next stream that wanted accepts, taking from rs.changed and
// the backlogs in turn. It returns false if all are empty, or if there is no room for another read.
// In that case a read is in progress, after whose result the caller tries again.
func (rs *reads) startNext(ctx context.Context, wanted func(*cursor) bool) bool {
	if len(rs.changed)+len(rs.backlog)+len(rs.cold) == 0 {
		return false
	}
	hasRoom := rs.running < maxReads
	var own *bool
	var room *share
	if !rs.ownFirst {
		own = &rs.ownFirst
	} else if hasRoom {
		room = rs.shares.take(ctx, rs.server.further)
	}
	queue := &rs.changed
	switch {
	case hasRoom && (own != nil || room != nil):
		rs.backlogFirst = !rs.backlogFirst
		if len(rs.changed) == 0 || rs.backlogFirst && len(rs.backlog)+len(rs.cold) > 0 {
			queue = inTurns(&rs.backlog, &rs.cold, &rs.coldFirst)
		}
	case !rs.ownSecond && len(rs.changed) > 0:
		own = &rs.ownSecond
	default:
		return false
	}
	if c := dequeue(queue); wanted(c) {
		rs.running++
		if own != nil {
			*own = true
		}
		rs.start(ctx, result{cursor: c, own: own, share: room})
	} else {
		rs.shares.release(room)
	}
	return true
}

// startHot is like startNext, but begins a hot read. Call it when startNext has no room.
func (rs *reads) startHot(ctx context.Context, wanted func(*cursor) bool) bool {
	if !rs.hasCold || len(rs.changed)+len(rs.backlog) == 0 || rs.runningHot == maxReads {
		return false
	}
	r := result{hot: true}
	if !rs.ownHot {
		r.own = &rs.ownHot
	} else if r.share = rs.shares.take(ctx, rs.server.hot); r.share == nil {
		return false
	}
	if r.cursor = dequeue(inTurns(&rs.changed, &rs.backlog, &rs.hotBacklogFirst)); wanted(r.cursor) {
		rs.runningHot++
		rs.ownHot = true
		rs.start(ctx, r)
	} else {
		rs.shares.release(r.share)
	}
	return true
}

// start begins a read in the background. The caller receives its result from rs.results, and passes
// that to rs.finish.
func (rs *reads) start(ctx context.Context, r result) {
	c := r.cursor
	if c.pages == nil && rs.catchUps < maxCatchUps && (rs.catchUps == 0 || rs.server.catchUps.Take(1, 0)) {
		c.pages = new(store.CatchUp)
		rs.catchUps++
	}
	r.pages, c.pages, c.interrupted = c.pages, nil, false
	go rs.run(ctx, c.Start, c.id, r, rs.results)
}

// run performs a read and sends its result. If the read loses its share first, it frees all that it
// holds at once, because the list may be blocked in a write.
func (rs *reads) run(ctx context.Context, start Start, id uint64, r result, results chan<- result) {
	var lost <-chan struct{}
	if r.share != nil {
		ctx, lost = r.share.ctx, r.share.ctx.Done()
	}
	if r.early {
		r.err = rs.read(ctx, &start, id, &r)
	} else {
		r.err = rs.server.inTurn(ctx, rs.client, func() error { return rs.read(ctx, &start, id, &r) })
	}
	if r.err != nil {
		r.resume, r.err = rs.resumeAt(ctx, &start, r.err)
	}
	rs.ready.Add(1)
	if r.share == nil || ctx.Err() == nil {
		select {
		case results <- r:
			return
		case <-lost:
		}
	}
	rs.free(&r)
	results <- result{cursor: r.cursor, pages: r.pages, early: r.early, hot: r.hot, cold: r.cold, err: errGivenUp}
}

// errGivenUp says that a read has lost its share, and has to be repeated.
var errGivenUp = errors.New("the list is too slow to read ahead")

// errLargePage says that an early read has not loaded its page, which needs more memory than
// turnBytes. It does not apply to pages that exceed a piece, which take turns.
var errLargePage = errors.New("the page is too large for an early read")

// errCold says that a hot read has given up.
var errCold = errors.New("the page has cold bytes")

// startEarly begins the first read of a stream, unless the server has no room for another early
// read. The caller receives its result from rs.early, and passes that to rs.finish.
func (rs *reads) startEarly(ctx context.Context, c *cursor) bool {
	room := rs.shares.take(ctx, rs.server.early)
	if room == nil {
		return false
	}
	if rs.early == nil {
		rs.early = make(chan result)
	}
	rs.runningEarly++
	go rs.run(ctx, c.Start, 0, result{cursor: c, early: true, share: room}, rs.early)
	return true
}

// free releases the page of a result and its room in the shared limits.
func (rs *reads) free(r *result) {
	if r.inPieces {
		r.page.Release()
	}
	if r.release != nil {
		r.release()
	}
	if r.large != nil {
		<-r.large
	}
	r.page, r.data = nil, nil
	rs.unshare(r)
}

// unshare releases a result's room in the shared limits. A page keeps that room while it waits for
// the list, so that slow clients cannot fill the memory with pages.
func (rs *reads) unshare(r *result) {
	rs.shares.release(r.share)
	r.share = nil
}

// finish releases a result. The stream keeps its catch-up if the next page is going to be read.
func (rs *reads) finish(r *result) {
	more := r.err == nil && !r.page.AtTail
	rs.free(r)
	rs.ready.Add(-1)
	if r.early {
		if rs.runningEarly--; rs.runningEarly == 0 {
			rs.early = nil
		}
		return
	}
	if r.hot {
		rs.runningHot--
	} else {
		rs.running--
	}
	if r.own != nil {
		*r.own = false
	}
	c := r.cursor
	if c.pages = r.pages; !more || c.interrupted || c.phase == done {
		rs.endCatchUp(c)
	}
}

// endCatchUp releases what a stream has kept between its turns, so that its next read asks the
// leader. If the stream is being read, finish does that.
func (rs *reads) endCatchUp(c *cursor) {
	c.interrupted = true
	if c.pages != nil {
		c.pages.Close()
		c.pages = nil
		if rs.catchUps--; rs.catchUps > 0 {
			rs.server.catchUps.Release(1)
		}
	}
}

// abandon waits for all reads in progress, discards their results, and ends the catch-ups of the
// given streams. Call it only after the context of those reads has been canceled.
func (rs *reads) abandon(cursors []*cursor) {
	for rs.running+rs.runningHot > 0 {
		r := <-rs.results
		rs.finish(&r)
	}
	for rs.runningEarly > 0 {
		r := <-rs.early
		rs.finish(&r)
	}
	for _, c := range cursors {
		rs.endCatchUp(c)
	}
}

// read is readPage, and notes whether that meets cold bytes. A hot read then fails with errCold.
func (rs *reads) read(ctx context.Context, s *Start, id uint64, r *result) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var cold atomic.Bool
	hot := r.hot
	err := rs.readPage(store.OnCold(ctx, func() {
		cold.Store(true)
		if hot {
			cancel()
		} else {
			dirty.Wake(rs.metCold)
		}
	}), s, id, r)
	if r.cold = cold.Load(); err != nil && hot && r.cold {
		return errCold
	}
	return err
}

// readPage reads one page of up to turnBytes into r. id is the incarnation (Info.ID) that an
// earlier read saw, or 0 on the first read. If the stream now has another incarnation, it was
// deleted and created again, and it returns stream.ErrNotFound.
func (rs *reads) readPage(ctx context.Context, s *Start, id uint64, r *result) (err error) {
	q := s.request()
	q.Searches = rs.client.Searches
	if reader := rs.server.options.Reader; r.pages != nil {
		r.page, err = r.pages.Read(ctx, reader, s.Name, q)
	} else {
		r.page, err = reader.Read(ctx, s.Name, q)
	}
	if err != nil {
		return err
	}
	defer func() {
		if !r.inPieces {
			r.page.Release()
		}
	}()
	if id != 0 && r.page.Info.ID != id {
		return stream.ErrNotFound
	}
	if r.hot { // find out before waiting for memory
		if err := r.page.Preload(ctx); err != nil {
			return err
		}
	}
	switch size := r.page.Len(); {
	case size > store.PieceBytes:
		large := rs.largeCold
		if r.hot || r.page.Loaded() {
			large = rs.largeHot
		}
		select {
		case large <- struct{}{}:
			r.large = large
		case <-ctx.Done():
			return ctx.Err()
		}
		if r.page.Info.Folded && r.page.Info.JSON && !r.page.Offsets {
			if err := rs.readThrough(ctx, s.Name, q); err != nil {
				return err
			}
		}
		// The list's other large pages keep their shares while this one lacks memory.
		defer rs.shares.watch(slowAfter)()
	case r.early && (size > turnBytes || r.page.Offsets && size*(1+message.MaxGrowth) > turnBytes):
		return errLargePage
	}
	r.data, r.release, err = rs.client.Load(ctx, r.page)
	r.inPieces = err == nil && !r.page.Last()
	return err
}

// readThrough fetches all pieces of a page and drops them, so that a list does not begin an event
// while the object store cannot complete it. They stay in the cache if that has room. Only a fold
// needs this: the search for the end of a large message has already fetched all of it.
func (rs *reads) readThrough(ctx context.Context, name stream.Name, q store.ReadRequest) error {
	page, err := rs.server.options.Reader.Read(ctx, name, q)
	if err != nil {
		return err
	}
	defer page.Release()
	for err == nil && !page.Last() {
		err = page.Advance(ctx)
	}
	return err
}

// resumeAt returns the offset at which the client can continue after a read failed with err, or nil
// if there is none. A GET of the stream would suggest the same offset.
//
// resumeAt also returns the error to report. That is err, with two exceptions:
//   - If looking up the stream's state fails, resumeAt returns the lookup's error.
//   - If a read from the earliest offset raced with a trim, and the stream has no snapshot,
//     resumeAt returns a temporary error, so that the read is retried.
func (rs *reads) resumeAt(ctx context.Context, s *Start, err error) (*stream.Offset, error) {
	trimmed := errors.Is(err, stream.ErrTrimmed)
	if !trimmed && !errors.Is(err, stream.ErrForeignOffset) {
		return nil, err
	}
	info, failed := rs.server.options.Present.Head(ctx, s.Name)
	switch {
	case failed != nil:
		return nil, failed
	case !trimmed:
		return new(info.Resume(s.From)), err
	case s.Earliest && info.Snapshot == nil: // a trim raced with the read; retry
		return nil, store.ErrUnavailable
	}
	return new(info.Beginning()), err
}
