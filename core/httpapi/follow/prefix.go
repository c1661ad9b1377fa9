package follow

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/base/fair"
	"ursula/core/feed"
	"ursula/core/stream"
)

const (
	pageStreams = 1000

	// infoOverhead estimates the bytes of memory that one stream takes in a listing, not counting
	// its name.
	infoOverhead = 400

	// maxHeads bounds the concurrent look-ups of changed streams. Each look-up times out after
	// headTimeout, so that a Raft group without a leader does not hold up the streams of other
	// groups.
	maxHeads    = 128
	headTimeout = 2 * time.Second

	// coalesce is the pause after a batch of SSE events. All changes of a stream during the pause
	// are reported as one event.
	coalesce = 25 * time.Millisecond
)

// prefix serves a request that follows all streams with a name prefix. It first sends the state of
// each such stream, and then sends a stream's state again whenever it changes.
type prefix struct {
	server  *Server
	changed changedNames
	conn    *conn

	attributes bool // include attributes in states, and report their changes
}

// Prefix sends SSE events about all streams whose names begin with a prefix. The text argument is
// that prefix, including the bucket: "bucket/prefix". Prefix runs until ctx is canceled or the
// connection ends.
func (s *Server) Prefix(ctx context.Context, client *Client, text string, attributes bool) {
	p := &prefix{server: s, attributes: attributes, changed: changedNames{prefix: text, signal: make(chan struct{}, 1), mem: s.allowance(client)}}
	ctx, p.conn = s.open(ctx, client)
	defer p.conn.close()
	// An EventSource sends this id back in Last-Event-ID, so its reconnects are recognizable.
	p.conn.write("id:listing\n\n")
	p.conn.flush()

	follower, keys := p.server.options.Feed.Follow(&p.changed), []feed.Key{feed.Prefix(text)}
	if attributes {
		keys = append(keys, feed.Attributes(text))
	}
	follower.Add(keys...)
	defer p.changed.releaseTaken()
	defer p.changed.take()
	defer follower.Remove(keys...)
	follower.Await(ctx)
	p.changed.Gap() // makes catchUp send the first listing
	for {
		select {
		case <-p.changed.signal:
			pause := p.catchUp(ctx)
			p.conn.flush()
			_ = backoff.Sleep(ctx, pause)
		case <-p.conn.tick.C:
			p.conn.heartbeat()
			p.conn.flush()
		case <-ctx.Done():
			return
		}
	}
}

// catchUp sends the client the state of each stream that has changed since the last call. If
// changes may have been missed, it lists all streams with the prefix instead. It returns how long
// the caller should pause before calling it again.
func (p *prefix) catchUp(ctx context.Context) time.Duration {
	names, gap := p.changed.take()
	defer p.changed.releaseTaken()
	complete := true
	if gap {
		// A full listing replaces the queued names, so free their memory now.
		p.changed.releaseTaken()
		p.list(ctx)
		p.conn.beginLifetime()
	} else {
		complete = p.report(ctx, slices.Sorted(maps.Keys(names)))
	}
	if !complete {
		return retryEvery / 4
	}
	return coalesce
}

// allowed reports whether the connection is still open and the client may still list the prefix. If
// the client has lost that permission, allowed ends the connection.
func (p *prefix) allowed(ctx context.Context) bool {
	if ctx.Err() == nil && p.conn.MayFollow() != nil {
		p.conn.end()
	}
	return ctx.Err() == nil
}

// list sends a "listing" event, then the state of each stream with the prefix, and then a "listed"
// event. It retries after temporary errors, and stops early only if the connection ends.
func (p *prefix) list(ctx context.Context) {
	p.conn.event("listing", struct{}{})
	for after, more := stream.Name(""), true; more; {
		last, rest, err := p.listPage(ctx, after)
		after = last
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			more = rest
		case !p.allowed(ctx) || !p.server.options.Explain(stream.Name(p.changed.prefix), err).Temporary:
			p.conn.end()
			return
		default:
			p.conn.write(":\n\n")
			p.conn.flush()
			_ = backoff.Sleep(ctx, retryEvery)
		}
	}
	p.conn.event("listed", struct{}{})
}

// listPage sends the states of up to pageStreams streams whose names sort after the given name. It
// returns the last name that it handled, even if it also returns an error. The caller passes that
// name to the next call.
func (p *prefix) listPage(ctx context.Context, after stream.Name) (last stream.Name, more bool, err error) {
	found, more, release, err := p.fetchPage(ctx, after)
	if err != nil {
		return after, false, err
	}
	defer release()
	if p.attributes {
		after, err = p.listAttributes(ctx, after, found)
		return after, more, err
	}
	for i := range found {
		after = found[i].Name
		if !p.send(ctx, after, &found[i]) {
			break
		}
	}
	return after, more, nil
}

// fetchPage lists a page, and charges the client for it until release is called. The size of a page
// is unknown before, so Server.listings limits the pages that nobody is charged for yet.
func (p *prefix) fetchPage(ctx context.Context, after stream.Name) (found []stream.Info, more bool, release func(), err error) {
	listing := p.server.listings.Claim(p.conn.Name, nil)
	if !listing.Grow(ctx, 1, fair.NeverEvict) {
		return nil, false, nil, ctx.Err()
	}
	defer listing.Release()
	if found, more, err = p.server.options.Lister.Streams(ctx, p.changed.prefix, after, pageStreams); err != nil {
		return nil, false, nil, err
	}
	if !p.allowed(ctx) {
		return nil, false, nil, ctx.Err()
	}
	bytes := p.attributeBytes(len(found))
	for i := range found {
		bytes += int64(len(found[i].Name) + infoOverhead)
	}
	release, err = p.conn.Reserve(ctx, bytes)
	return found, more, release, err
}

// attributeBytes returns how much memory to reserve for attributes while the states of the given
// number of streams are sent. The attributes of at most AttributeBatch streams are in memory at a
// time.
func (p *prefix) attributeBytes(streams int) int64 {
	if !p.attributes {
		return 0
	}
	return int64(min(streams, AttributeBatch)) * stream.MaxAttributes
}

// listAttributes looks up the attributes of the listed streams, and sends each stream's state with
// its attributes to the client. It stops at the first stream that it cannot look up. It returns the
// name of the last stream that it handled.
func (p *prefix) listAttributes(ctx context.Context, after stream.Name, listed []stream.Info) (last stream.Name, err error) {
	for batch := range slices.Chunk(listed, AttributeBatch) {
		names := make([]stream.Name, len(batch))
		for i := range batch {
			names[i] = batch[i].Name
		}
		for i, f := range LookUp(ctx, names, p.head) {
			switch {
			case f.Deleted():
			case f.Err != nil:
				return after, f.Err
			case !p.send(ctx, names[i], &f.Info):
				return after, ctx.Err()
			}
			after = names[i]
		}
	}
	return after, nil
}

// head looks up a stream's state, within the limit on concurrent reads (see Server.inTurn).
func (p *prefix) head(ctx context.Context, name stream.Name) (info stream.Info, err error) {
	err = p.server.inTurn(ctx, p.conn.Client, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, headTimeout)
		defer cancel()
		info, err = p.server.options.Present.Head(ctx, name)
		return err
	})
	if !p.attributes {
		info.Attributes = ""
	}
	return info, err
}

// report looks up the named streams, and sends their states to the client. It returns false if some
// look-ups failed and must be repeated.
func (p *prefix) report(ctx context.Context, names []stream.Name) (complete bool) {
	if !p.attributes {
		return p.reportBatch(ctx, names)
	}
	release, err := p.conn.Reserve(ctx, p.attributeBytes(len(names)))
	if err != nil {
		p.conn.end() // the client reconnects, and gets these states in a full listing
		return true
	}
	defer release()
	complete = true
	for batch := range slices.Chunk(names, AttributeBatch) {
		complete = p.reportBatch(ctx, batch) && complete
	}
	return complete
}

func (p *prefix) reportBatch(ctx context.Context, names []stream.Name) (complete bool) {
	found := LookUp(ctx, names, p.head)
	complete = true
	if !p.allowed(ctx) {
		return complete
	}
	for i, name := range names {
		switch f := &found[i]; {
		case f.Err == nil:
			p.send(ctx, name, &f.Info)
		case f.Deleted():
			p.send(ctx, name, nil)
		default:
			p.changed.Changed(&feed.Change{Name: name})
			complete = false
		}
	}
	return complete
}

// state is the JSON data of the SSE event "stream", which reports a stream's current state. Its
// fields have the same names as in the response that lists a bucket's streams.
type state struct {
	Stream      string `json:"stream_id"`
	Status      string `json:"status"`
	ContentType string `json:"content_type"`
	Next        string `json:"next_offset"`
	Size        uint64 `json:"size"`
	Created     int64  `json:"created_at_ms"`
	Written     int64  `json:"last_write_at_ms,omitempty"`

	Attributes json.RawMessage `json:"attrs,omitempty"`
}

// send sends an SSE event with a stream's state, or a "deleted" event if info is nil. It sends
// nothing if the client may not read the stream. It returns false if the connection has ended.
func (p *prefix) send(ctx context.Context, name stream.Name, info *stream.Info) bool {
	switch err := p.conn.MayRead(name); {
	case ctx.Err() != nil:
	case err != nil && (p.server.options.Explain(name, err).Temporary || p.conn.MayFollow() != nil):
		// If the stream were just left out, the client would conclude that it was deleted.
		p.conn.end()
	case err != nil:
	case info == nil:
		p.conn.event("deleted", map[string]string{"stream_id": name.Path()})
	default:
		s := state{
			Stream: name.Path(), Status: "Open", ContentType: info.ContentType, Next: info.At(info.Tail).String(),
			Size: info.Tail - max(info.Base, info.First), Created: info.Created, Written: info.Touched,
		}
		if p.attributes {
			s.Attributes = AttributesOf(info)
		}
		if info.Closed {
			s.Status = "Closed"
		}
		text, err := Marshal(s)
		if err != nil { // not expected: attributes are checked to be JSON before they are stored
			p.conn.end()
			break
		}
		p.conn.encodedEvent("stream", text)
	}
	return ctx.Err() == nil
}

// changedNames collects the names of the changed streams under a prefix. It implements
// feed.Consumer. If the names would exceed the request's memory limit, it stops collecting and sets
// the field gap. Some changes are then unknown, as after a gap in the change feed, so the request
// lists all streams again.
type changedNames struct {
	prefix string
	signal chan struct{}

	mu  sync.Mutex
	mem allowance
	// waiting is the number of bytes charged for c.names; c.mem holds these, plus those of names
	// taken but not yet released.
	waiting int
	names   map[stream.Name]struct{}
	gap     bool
}

// Changed implements feed.Consumer.
func (c *changedNames) Changed(e *feed.Change) {
	if !strings.HasPrefix(string(e.Name), c.prefix) || strings.ContainsRune(string(e.Name), 0) {
		// Only internal streams have a NUL in their names.
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.names[e.Name]; known || c.gap {
		return
	}
	size := len(e.Name) + changeOverhead
	c.gap = !c.mem.take(size)
	if !c.gap {
		c.waiting += size
		if c.names == nil {
			c.names = make(map[stream.Name]struct{})
		}
		c.names[e.Name] = struct{}{}
	}
	dirty.Wake(c.signal)
}

// Gap implements feed.Consumer.
func (c *changedNames) Gap() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gap = true
	dirty.Wake(c.signal)
}

func (c *changedNames) take() (names map[stream.Name]struct{}, gap bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	names, gap = c.names, c.gap
	if gap {
		names = nil
	}
	c.names, c.gap, c.waiting = nil, false, 0
	return names, gap
}

// releaseTaken stops charging the client for the names that changedNames.take has returned. Call it
// when those names are no longer needed.
func (c *changedNames) releaseTaken() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mem.shrinkTo(c.waiting)
}
