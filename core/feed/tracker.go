package feed

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

const (
	syncEvery   = 250 * time.Millisecond // interval between two syncs with a node
	nudgePause  = 25 * time.Millisecond  // interval after a nudge, so that changes share a sync
	syncTimeout = time.Second
	// maxLag is how old the last sync with the leader of any group may be while the feed is
	// current.
	maxLag = time.Second
)

// tracker syncs with every node while this process follows something and lacks a replica of some
// group. It knows for each group up to which log index nothing was missed, and so detects gaps.
type tracker struct {
	changed func([]stream.Event) // called without mu held
	gap     func()               // called with mu held

	kick  chan struct{}             // makes run call plan at once
	until atomic.Pointer[time.Time] // how long the feed is current without another answer

	mu         sync.Mutex
	wanted     map[Key]int
	version    uint64           // counts changes of wanted
	planned    uint64           // the version of wanted that peers reflects
	peers      map[string]*peer // empty while there is nothing to sync
	groups     []uint32         // groups that have streams
	known      map[uint32]progress
	progressed chan struct{} // closed when planned or a peer's synced has grown
}

// progress is what has been reported of a group.
type progress struct {
	through uint64    // log index
	at      time.Time // when the last sync with its leader began
}

// peer is a node with which this process syncs. It may be this process.
type peer struct {
	id          string
	session     uint64 // owned by the peer's goroutine
	kick, nudge chan struct{}
	stop        context.CancelFunc

	dirty  map[Key]struct{} // added or removed since the last sync
	synced uint64           // the version of wanted at the last attempt, successful or not
	at     time.Time        // when the last successful sync began
	led    map[uint32]bool  // the groups of which its session has had a span
}

func newTracker(changed func([]stream.Event), gap func()) *tracker {
	return &tracker{
		changed:    changed,
		gap:        gap,
		kick:       make(chan struct{}, 1),
		progressed: make(chan struct{}),
		wanted:     make(map[Key]int),
		peers:      make(map[string]*peer),
		known:      make(map[uint32]progress),
		planned:    math.MaxUint64, // nobody waits for a tracker that does not run
	}
}

// want adjusts the reference count of a key.
func (t *tracker) want(k Key, by int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted[k] += by
	switch t.wanted[k] {
	case 0:
		delete(t.wanted, k)
	case by: // the first user
	default:
		return
	}
	t.version++
	for _, p := range t.peers {
		p.dirty[k] = struct{}{}
	}
}

// await returns when every node has received the current keys, or has lost its session.
func (t *tracker) await(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for version := t.version; ctx.Err() == nil; {
		done := t.planned >= version
		if !done {
			dirty.Wake(t.kick)
		}
		for _, p := range t.peers {
			if p.synced < version {
				done = false
				dirty.Wake(p.kick)
			}
		}
		if done {
			return
		}
		moved := t.progressed
		t.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		t.mu.Lock()
	}
}

// broadcast wakes the callers of await; t.mu is held.
func (t *tracker) broadcast() {
	close(t.progressed)
	t.progressed = make(chan struct{})
}

// syncs reports whether the tracker has peers, and so covers all groups.
func (t *tracker) syncs() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.peers) > 0
}

func (t *tracker) current() bool {
	until := t.until.Load()
	return until != nil && time.Now().Before(*until)
}

// nudged schedules a sync with a node that has changes.
func (t *tracker) nudged(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[node]; p != nil {
		dirty.Wake(p.nudge)
	}
}

// run keeps a goroutine for each node, until ctx ends.
func (t *tracker) run(ctx context.Context, c *Cluster) {
	var work sync.WaitGroup
	defer work.Wait()
	tick := time.NewTicker(syncEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		t.plan(c, func(p *peer) {
			var syncing context.Context
			syncing, p.stop = context.WithCancel(ctx)
			work.Go(func() { t.follow(syncing, c, p) })
		})
		select {
		case <-t.kick:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.planned = math.MaxUint64
	clear(t.peers)
	t.broadcast()
}

// plan starts and stops peers.
func (t *tracker) plan(c *Cluster, start func(*peer)) {
	var nodes []string
	var groups []uint32
	t.mu.Lock()
	wanted, version := len(t.wanted) > 0, t.version
	t.mu.Unlock()
	if wanted && !c.HasAll() { // HasAll visits every group
		nodes, groups = c.Nodes(), c.Groups()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.wanted) == 0 {
		nodes = nil
	}
	switch {
	case len(nodes) > 0 && len(t.peers) == 0:
		c.Bus.Interest(mailbox(c.Self))
	case len(nodes) == 0 && len(t.peers) > 0:
		c.Bus.Uninterest(mailbox(c.Self))
		t.until.Store(nil)
		clear(t.known)
		t.gap() // a new replica does not publish what its Raft snapshot contained
	}
	for id, p := range t.peers {
		if !slices.Contains(nodes, id) {
			p.stop()
			delete(t.peers, id)
		}
	}
	for _, id := range nodes {
		if t.peers[id] == nil {
			t.peers[id] = &peer{id: id, kick: make(chan struct{}, 1), nudge: make(chan struct{}, 1), dirty: make(map[Key]struct{})}
			start(t.peers[id])
		}
	}
	t.groups, t.planned = groups, version
	t.broadcast()
}

// follow syncs with a node until ctx ends.
func (t *tracker) follow(ctx context.Context, c *Cluster, p *peer) {
	for ctx.Err() == nil {
		t.sync(ctx, c, p)
		next, nudge := time.NewTimer(syncEvery), p.nudge
		for began, waits := time.Now(), true; waits; {
			select {
			case <-nudge:
				next.Reset(nudgePause - time.Since(began))
				nudge = nil
			case <-p.kick:
				waits = false
			case <-next.C:
				waits = false
			case <-ctx.Done():
				return
			}
		}
	}
}

// sync tells a node how the keys have changed, and takes its changes. After any failure the answer
// may be lost, so the session is abandoned. The next sync learns that the node does not know
// session 0 and opens a new one: all keys are only sent to a node that answers.
func (t *tracker) sync(ctx context.Context, c *Cluster, p *peer) {
	began := time.Now()
	r, version := t.request(p, false)
	a, err := call(ctx, c, p.id, &r)
	if err == nil && !a.known {
		r, version = t.request(p, true)
		a, err = call(ctx, c, p.id, &r)
	}
	ok := err == nil && a.known
	p.session = 0
	if ok {
		p.session = r.session
		t.changed(a.changes)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if ok && t.peers[p.id] == p {
		p.at = began
		if r.open {
			p.led = make(map[uint32]bool)
		}
		t.advance(p, a.spans)
	}
	p.synced = version
	t.broadcast()
}

func call(ctx context.Context, c *Cluster, node string, r *request) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	b, err := c.Sync(ctx, node, r.encode())
	if err != nil {
		return answer{}, err
	}
	return decodeAnswer(b)
}

// request returns the next request for a node, and the version of wanted that it conveys.
func (t *tracker) request(p *peer, open bool) (r request, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.session = p.session
	keys := maps.Keys(p.dirty)
	if open {
		r.session, r.open, keys = rand.Uint64()|1, true, maps.Keys(t.wanted)
	}
	for k := range keys {
		switch {
		case t.wanted[k] == 0:
			r.remove = append(r.remove, k)
		case len(r.add) <= maxKeys: // one more than a source accepts: it then reports everything
			r.add = append(r.add, k)
		}
	}
	p.dirty = make(map[Key]struct{})
	select {
	case <-p.kick: // this request satisfies it
	default:
	}
	return r, t.version
}

// advance applies the spans of an answer whose changes have been delivered; t.mu is held. There is
// a gap if a leader's span does not connect to what any earlier leader has reported.
func (t *tracker) advance(from *peer, spans []span) {
	gap := false
	for _, s := range spans {
		g, known := t.known[s.Group]
		// A log goes back when all replicas of a group that is kept in memory restart. That shows
		// in the session's first span of the group, which comes only after an election.
		if !known || s.After > g.through || !from.led[s.Group] && s.Through < g.through {
			// Do not use s.After: a read need not show an entry that is being applied.
			gap, g.through = true, s.Through
		}
		t.known[s.Group], from.led[s.Group] = progress{max(g.through, s.Through), from.at}, true
	}
	if gap {
		t.gap()
	}

	// A deposed leader may still claim its groups. But if all nodes except one answer, some node of
	// the new leader's majority does, and reports what it applies.
	var heard []time.Time
	for _, p := range t.peers {
		heard = append(heard, p.at)
	}
	slices.SortFunc(heard, time.Time.Compare)
	oldest := heard[min(1, len(heard)-1)]
	for _, id := range t.groups {
		if at := t.known[id].at; at.Before(oldest) {
			oldest = at
		}
	}
	until := oldest.Add(maxLag)
	t.until.Store(&until)
}
