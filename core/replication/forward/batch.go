package forward

import (
	"context"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// batches are the requests to one node: one batch is under way, and the next one fills
// meanwhile.
type batches struct {
	*ReadIndex
	peer  string
	born  time.Time
	avoid atomic.Int64 // nanoseconds after born, until which others are asked instead

	mu    sync.Mutex
	next  *batch // nil while no request waits
	busy  bool
	usual int // number of groups in the last batch
	watch
}

// batch is a call with the requests that waited when it began. A later request needs the next
// batch, because a response says nothing about what happens after it.
type batch struct {
	after  time.Time // when the peer ceased to respond, as of the first request; zero if it responds
	groups []uint32
	place  map[uint32]int // of each group in groups
	// soon is closed when the call is done or late, whichever comes first. A reader can wait
	// for it without looking at anything else.
	soon chan struct{}
	late bool          // soon was closed because the call is late
	done chan struct{} // closed when the call is done, and what follows does not change any more
	// terms are the newest that this node knew of when the call began, not when a request
	// joined: this node may have voted in between.
	terms  []uint64
	answer []byte // nil for none
}

func newBatches(r *ReadIndex, peer string) *batches {
	b := &batches{ReadIndex: r, peer: peer, born: time.Now()}
	b.watch.over, b.watch.end = context.WithCancel(context.Background())
	return b
}

func (b *batches) ask(id uint32) pending {
	b.requests.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = &batch{
			after: b.since, groups: make([]uint32, 0, b.usual), place: make(map[uint32]int, b.usual),
			soon: make(chan struct{}), done: make(chan struct{}),
		}
		if b.slow {
			b.next.delay()
		}
	}
	c := b.next
	place, asked := c.place[id]
	if !asked {
		place = len(c.groups)
		c.place[id] = place
		c.groups = append(c.groups, id)
	}
	if !b.busy {
		b.busy = true
		go b.run()
	}
	return pending{c, place}
}

// run sends batches until no request waits. It yields before each one, so that reads which are
// about to begin share it.
func (b *batches) run() {
	for {
		runtime.Gosched()
		c, ctx := b.begin()
		if c == nil {
			return
		}
		b.called.Add(1)
		response, err := b.calls.Call(ctx, b.peer, MethodReadIndex, b.encode(c))
		if err == nil && len(response) == len(c.groups)*responseBytes {
			c.answer = response
		}
		b.ended(c)
	}
}

// begin takes the next batch, nil if no request waits.
func (b *batches) begin() (*batch, context.Context) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.next
	b.next, b.busy = nil, c != nil
	if c == nil {
		b.since = time.Time{}
		return nil, nil
	}
	return c, b.watched(c)
}

// ended wakes the readers that wait for a batch.
func (b *batches) ended(c *batch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.now, b.usual = nil, len(c.groups)
	if c.answer != nil {
		b.since = time.Time{}
		b.avoid.Store(0)
	} else {
		b.shun()
	}
	close(c.done)
	if !c.late {
		close(c.soon)
	}
	if b.slow {
		b.stop() // its deadline is this batch's, not the next one's
	}
}

// shunned is how long others are asked instead of a node that did not respond in time.
const shunned = time.Second

func (b *batches) shun() { b.avoid.Store(int64(time.Since(b.born) + shunned)) }

// avoided reports whether the node was silent lately, so that callers with a choice ask another.
func (b *batches) avoided() bool {
	until := b.avoid.Load()
	return until != 0 && int64(time.Since(b.born)) < until
}

// encode notes the terms and encodes the requests.
func (b *batches) encode(c *batch) []byte {
	payload := make([]byte, 0, len(c.groups)*requestBytes)
	c.terms = make([]uint64, len(c.groups))
	for i, id := range c.groups {
		if g := b.node.Local(id); g != nil {
			c.terms[i] = g.CurrentTerm()
		}
		payload = binary.LittleEndian.AppendUint32(payload, id)
		payload = binary.LittleEndian.AppendUint64(payload, c.terms[i])
	}
	return payload
}
