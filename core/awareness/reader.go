package awareness

import (
	"context"
	"math"
	"sort"
	"time"
)

// Positions at which a reader can start, besides those that servers have returned.
const (
	Earliest uint64 = 0              // the position before all retained messages
	Now      uint64 = math.MaxUint64 // the position after all retained messages
)

// maxSkew is how far a position from another server may be ahead of this server's clock. A later
// one means Now.
const maxSkew = time.Minute

// Read holds the parameters of Hub.Open.
type Read struct {
	Client string
	Key    Key
	From   uint64
	Fresh  bool   // look up the stream even if that was done a moment ago
	Wake   func() // called when Next has a new result; it must neither block nor call the hub
}

// Reader reads one channel. It holds a position and no messages. It is not safe for concurrent use.
type Reader struct {
	channel *channel
	wake    func()
	at      uint64
	opened  time.Time
}

// Open returns a reader, which the caller must close. Unless something fails, the reader gets the
// messages that are posted on any server after Open has returned.
func (h *Hub) Open(ctx context.Context, read Read) (*Reader, error) {
	r := &Reader{wake: read.Wake}
	trust := trustFor
	if read.Fresh {
		trust = 0
	}
	var listening *probe
	err := h.use(ctx, read.Client, read.Key, trust, func(c *channel, now time.Time) error {
		r.channel, r.at, r.opened = c, read.From, now
		if r.at > max(c.last, clock(h.now().Add(maxSkew))) {
			r.at = c.last
		}
		c.last = max(c.last, r.at)
		if c.readers == nil {
			c.readers = make(map[*Reader]struct{})
		}
		c.readers[r] = struct{}{}
		listening = c.document.listen(now)
		return nil
	})
	if err != nil {
		return nil, err
	}
	listening.await(ctx)
	return r, nil
}

// Batch is the result of Reader.Next.
type Batch struct {
	Messages []Message
	Bytes    int  // total size of the messages' data
	More     bool // more messages follow, but exceed the limit
	// Dropped means that the stream was deleted or the channel was evicted, so the reader gets
	// nothing more: open another one.
	Dropped bool
}

// Next returns the messages after the reader's position, and advances that. They have at most limit
// bytes, unless the first one has more.
func (r *Reader) Next(limit int) (b Batch) {
	c := r.channel
	c.document.hub.mu.Lock()
	defer c.document.hub.mu.Unlock()
	first := sort.Search(len(c.messages), func(i int) bool { return c.messages[i].Position > r.at })
	for _, m := range c.messages[first:] {
		b.More = b.Bytes > 0 && b.Bytes+len(m.Data) > limit
		if b.More {
			return b
		}
		m.Age = max(0, r.opened.Sub(m.arrived))
		b.Messages, b.Bytes, r.at = append(b.Messages, m.Message), b.Bytes+len(m.Data), m.Position
	}
	r.at, b.Dropped = c.last, c.dropped
	return b
}

// Position returns where the reader is. A reader that starts there continues this one.
func (r *Reader) Position() uint64 { return r.at }

// Close ends the calls of Read.Wake. The channel keeps collecting messages for the client's next
// request.
func (r *Reader) Close() {
	c := r.channel
	c.document.hub.mu.Lock()
	defer c.document.hub.mu.Unlock()
	delete(c.readers, r)
	if len(c.readers) == 0 {
		c.readers = nil
	}
	c.used = time.Now()
	c.document.read = c.used
}
