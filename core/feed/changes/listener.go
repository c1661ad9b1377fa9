package changes

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ursula/core/base/ask"
)

const (
	// renewEvery is the time between two requests to a node while nothing changes.
	renewEvery = 10 * time.Second
	// lookEvery is the time between two looks whether there are nodes to listen to, while there are none: a replica may be
	// dropped, and its changes are not seen here any more.
	lookEvery = time.Second
	// answerTimeout is how long a node is waited for.
	answerTimeout = time.Second
)

// ListenerOptions make a Listener. All are required.
type ListenerOptions struct {
	// Nodes names the nodes to listen to; none while this node has a replica of every group.
	Nodes func() []string
	// Ask has the Teller of a node Listen. It must fail at once if the node is known to be away.
	Ask func(ctx context.Context, node string, r Request) (known bool, err error)
	// Patterns returns the paths and patterns that the subscriptions of this node follow.
	Patterns func() []string
	// Missed is told that changes may have been missed.
	Missed func()
}

// Listener has other nodes tell this one of changes. Run belongs to one goroutine.
type Listener struct {
	o    ListenerOptions
	kick chan struct{}

	version uint64 // of keys; a new one is unique
	keys    []uint64
	before  uint64            // the version without more; 0 if there is none
	more    []uint64          // keys
	told    map[string]uint64 // the version that a node has

	mu   sync.Mutex
	next chan struct{} // closed after the next round
}

// NewListener returns a listener.
func NewListener(o ListenerOptions) *Listener {
	return &Listener{o: o, kick: make(chan struct{}, 1), told: make(map[string]uint64), next: make(chan struct{})}
}

// Cover returns when all nodes that can be reached know the patterns of the moment, or ctx ends.
func (l *Listener) Cover(ctx context.Context) {
	l.mu.Lock()
	next := l.next
	l.mu.Unlock()
	select {
	case l.kick <- struct{}{}:
	default:
	}
	select {
	case <-next:
	case <-ctx.Done():
	}
}

// Run listens until ctx ends.
func (l *Listener) Run(ctx context.Context) {
	for {
		next := renewEvery
		if len(l.told) == 0 {
			next = lookEvery
		}
		select {
		case <-l.kick:
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
		covered := l.begin()
		l.round(ctx)
		close(covered)
	}
}

// begin returns what those wait for whose patterns the round will have.
func (l *Listener) begin() chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := l.next
	l.next = make(chan struct{})
	return covered
}

// round asks all nodes. One that has come back has not told of what changed meanwhile. The other replicas of
// its groups have, unless a second node was away, too.
func (l *Listener) round(ctx context.Context) {
	nodes := l.o.Nodes()
	if len(nodes) == 0 {
		clear(l.told)
		return
	}
	keys := keysOf(l.o.Patterns())
	if len(keys) == 0 {
		clear(l.told)
		return
	}
	l.update(keys)
	away, back := len(nodes), 0
	for node, known := range ask.All(ctx, answerTimeout, nodes, l.ask) {
		l.told[node] = l.version
		if known {
			away--
		} else {
			back++
		}
	}
	if back > 0 && away > 1 {
		l.o.Missed()
	}
}

// update takes over the keys of the moment. Those that are not needed any more stay until they are most of all: a
// change must cost little, however many subscriptions there are.
func (l *Listener) update(keys []uint64) {
	more := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool {
		_, known := slices.BinarySearch(l.keys, key)
		return known
	})
	switch {
	case 2*len(keys) < len(l.keys):
		l.before, l.more, l.keys = 0, nil, keys
	case len(more) > 0:
		l.before, l.more, l.keys = l.version, more, slices.Concat(l.keys, more)
		slices.Sort(l.keys)
	default:
		return
	}
	l.version = rand.Uint64()
}

// ask reports whether a node has told of everything since the last round.
func (l *Listener) ask(ctx context.Context, node string) (known bool, err error) {
	r := Request{Version: l.version, Before: l.told[node]}
	switch {
	case r.Before == r.Version:
	case r.Before == l.before && r.Before != 0:
		r.Keys, r.More = l.more, true
	default:
		r.Keys = l.keys
	}
	known, err = l.o.Ask(ctx, node, r)
	if err == nil && !known && (r.Keys == nil || r.More) {
		r.Keys, r.More = l.keys, false
		_, err = l.o.Ask(ctx, node, r)
	}
	return known, err
}
