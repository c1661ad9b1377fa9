package changes

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

const (
	maxChanged = 1 << 16 // streams that wait to be looked at, and that wait for one node
	// expiry is how long a node is told of changes after its last request.
	expiry = 6 * renewEvery
)

// Teller tells other nodes what has changed in the replicas here. Its methods may be called concurrently,
// and Run by one goroutine.
type Teller struct {
	tell  func(ctx context.Context, node string, n News) error
	queue *Queue
	count atomic.Int64 // of nodes

	mu    sync.Mutex
	nodes map[string]*recipient
	byKey map[uint64][]*recipient

	work sync.WaitGroup
}

// recipient is a node that listens.
type recipient struct {
	node    string
	version uint64 // of keys
	keys    []uint64
	end     time.Time // unless it asks again

	changed map[string]struct{} // what it is to be told
	lost    bool
	busy    bool // it is being told
	gone    bool
}

// NewTeller returns a teller. tell returns nil once the node has the news.
func NewTeller(tell func(ctx context.Context, node string, n News) error) *Teller {
	return &Teller{
		tell: tell, queue: NewQueue(maxChanged),
		nodes: make(map[string]*recipient), byKey: make(map[uint64][]*recipient),
	}
}

// Appended reports the events that a replica has applied. It never blocks, and costs one atomic load while no
// node listens.
func (t *Teller) Appended(events []stream.Event) {
	if t.count.Load() > 0 {
		t.queue.Report(events)
	}
}

// Listen answers a request of another node. known is false if this one did not listen to its last request, and
// may have kept changes from it since.
func (t *Teller) Listen(node string, r Request) (known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to := t.nodes[node]
	known = to != nil && (to.version == r.Version || to.version == r.Before)
	if !known && (r.Keys == nil || r.More) {
		return false // it sends all keys next
	}
	if to == nil {
		to = &recipient{node: node, changed: make(map[string]struct{})}
		t.nodes[node] = to
		t.count.Add(1)
	}
	to.end = time.Now().Add(expiry)
	if r.Keys != nil && to.version != r.Version {
		if !r.More {
			t.strike(to)
		}
		t.file(to, r.Keys)
		to.version = r.Version
		t.queue.Unmute()
	}
	return known
}

// strike removes the keys of a node; t.mu is held.
func (t *Teller) strike(to *recipient) {
	for _, key := range to.keys {
		others := slices.DeleteFunc(t.byKey[key], func(r *recipient) bool { return r == to })
		if t.byKey[key] = others; len(others) == 0 {
			delete(t.byKey, key)
		}
	}
	to.keys = nil
}

// file adds keys of a node; t.mu is held.
func (t *Teller) file(to *recipient, keys []uint64) {
	for _, key := range keys {
		t.byKey[key] = append(t.byKey[key], to)
	}
	to.keys = append(to.keys, keys...)
}

// Run tells until ctx ends.
func (t *Teller) Run(ctx context.Context) {
	defer t.work.Wait()
	look := time.NewTicker(expiry)
	defer look.Stop()
	for {
		select {
		case <-t.queue.Signal():
			t.collect(ctx)
		case <-look.C:
			t.expire(time.Now())
		case <-ctx.Done():
			return
		}
	}
}

func (t *Teller) expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, to := range t.nodes {
		if now.After(to.end) {
			t.strike(to)
			to.gone = true
			delete(t.nodes, node)
			t.count.Add(-1)
		}
	}
}

// collect finds the nodes that want to know what has changed. Streams without any are muted, until another node
// listens.
func (t *Teller) collect(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	paths, lost := t.queue.Take()
	for path := range paths {
		for key := range keysFor(path) {
			for _, to := range t.byKey[key] {
				to.add(path)
				delete(paths, path)
			}
		}
	}
	t.queue.Mute(paths)
	for _, to := range t.nodes {
		to.lost = to.lost || lost
		if !to.busy && to.waits() {
			to.busy = true
			t.work.Go(func() { t.inform(ctx, to) })
		}
	}
}
