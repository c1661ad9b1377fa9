package feed

import (
	"context"
	"errors"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	maxReads = 1024 // limit on reads in progress
	// maxReadData is the most bytes that a read passes to the readers. Beyond it, each of them
	// reads the stream.
	maxReadData = 256 << 10
	readTimeout = 5 * time.Second
	// rereadEvery is the interval between reads after a failure, and while the feed is not current.
	rereadEvery = time.Second
	newPause    = 100 * time.Millisecond // pause between two syncs for new watches
)

// rereader is how live readers recover from missed events. It reads a watched stream from its
// leader, once for all of its readers, and publishes the result as an event.
type rereader struct {
	hub     *Hub
	tracker *tracker
	behind  *dirty.Set[stream.Name] // known to have changed
	suspect *dirty.Set[stream.Name] // may have changed
	added   *dirty.Set[stream.Name] // watched, but the nodes may not know yet
	gap     chan struct{}

	mu sync.Mutex
	// reading holds the reads in progress; true if one must be repeated because it may have begun
	// too early.
	reading map[stream.Name]bool
}

// run reads until ctx ends.
func (r *rereader) run(ctx context.Context, c *Cluster) {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { r.rereadAdded(ctx) })
	slots := make(chan struct{}, maxReads)
	start := func(names map[stream.Name]struct{}, changed bool) {
		for name := range names {
			if r.hub.IsWatched(name) && r.begin(name) {
				slots <- struct{}{} // reads end with ctx
				work.Go(func() {
					for again := true; again; again = r.end(name) {
						r.read(ctx, c.Leaders, name, changed)
					}
					<-slots
				})
			}
		}
	}
	tick := time.NewTicker(rereadEvery)
	defer tick.Stop()
	for {
		select {
		case <-r.behind.Kicked():
			start(r.behind.Take(), true)
			continue
		case <-r.suspect.Kicked():
		case <-r.gap:
			r.suspectWatched(func(stream.Name) bool { return false })
		case <-tick.C:
			if r.hub.topics.Load() > 0 && !r.tracker.current() && !c.HasAll() {
				r.suspectWatched(c.Has)
			}
		case <-ctx.Done():
			return
		}
		start(r.suspect.Take(), false)
	}
}

// suspectWatched marks the watched streams for a read. It holds no lock while it calls except,
// which may wait for a replica.
func (r *rereader) suspectWatched(except func(stream.Name) bool) {
	for i := range r.hub.shards {
		for _, t := range r.hub.shards[i].list() {
			if !except(t.name) {
				r.suspect.Add(t.name)
			}
		}
	}
}

// rereadAdded rereads newly watched streams once the nodes record their changes, because an earlier
// event may have been lost.
func (r *rereader) rereadAdded(ctx context.Context) {
	for {
		select {
		case <-r.added.Kicked():
		case <-ctx.Done():
			return
		}
		names := r.added.Take()
		r.tracker.await(ctx)
		if r.tracker.syncs() {
			for name := range names {
				r.suspect.Mark(name)
			}
		}
		_ = backoff.Sleep(ctx, newPause)
	}
}

// begin reports whether to start a read. One that is in progress is repeated instead.
func (r *rereader) begin(name stream.Name) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, inProgress := r.reading[name]
	r.reading[name] = inProgress
	return !inProgress
}

// end finishes a read, and reports whether to repeat it.
func (r *rereader) end(name stream.Name) (again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if again = r.reading[name]; again {
		r.reading[name] = false
	} else {
		delete(r.reading, name)
	}
	return again
}

// read publishes what follows the newest event of a stream. Unless the stream is known to have
// changed, it first asks for the tail: a thousand such requests fit into one call.
func (r *rereader) read(ctx context.Context, leaders store.Reader, name stream.Name, changed bool) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	newest, heard := r.hub.Newest(name)
	if heard && !changed {
		info, err := leaders.Head(ctx, name)
		if err == nil && !info.Closed && newest == (stream.Offset{Position: info.Tail, Incarnation: info.CurrentIncarnation()}) {
			return
		}
	}
	page, err := leaders.Read(ctx, name, store.ReadRequest{From: newest, Now: !heard, Max: maxReadData, Live: true})
	if errors.Is(err, stream.ErrForeignOffset) {
		r.hub.forget(name, newest)
	}
	if errors.Is(err, stream.ErrForeignOffset) || errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrTrimmed) {
		page, err = leaders.Read(ctx, name, store.ReadRequest{Now: true, Max: 1, Live: true})
	}
	defer page.Release()
	switch {
	case err == nil && !page.Info.Unconfirmed:
		r.hub.Publish([]stream.Event{eventOf(ctx, name, page)})
	case errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone):
		r.hub.WakeStream(name) // each reader learns why
	default:
		r.suspect.Add(name) // for the next tick
	}
}

// eventOf returns the bytes of a page if they reach the tail, and otherwise only where the tail is.
func eventOf(ctx context.Context, name stream.Name, page *store.Page) stream.Event {
	tail := page.Info.Tail
	e := stream.Event{Name: name, ID: page.Info.CurrentIncarnation(), From: tail, To: tail, Closed: page.Info.Closed}
	if !page.AtTail || page.From == page.Next {
		return e
	}
	data := make([]byte, 0, page.Next-page.From)
	for page.Advance(ctx) == nil {
		for _, part := range page.Parts {
			data = append(data, part...)
		}
	}
	if uint64(len(data)) == page.Next-page.From {
		e.From, e.Data = page.From, data
	}
	return e
}
