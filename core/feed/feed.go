// Package feed reports the creation, growth, closure and deletion of streams to those who follow
// them: live readers (Hub.Watch), and followers of streams, prefixes or all deletions
// (Feed.Follow).
//
// Changes come from this node's replicas. A process that lacks some replica also syncs with every
// node four times a second, and gets the changes that it follows. Events over the bus only make
// this faster. There is one recovery from anything that is missed: read the state from the leader
// again.
//
// Invariants:
//   - no byte depends on an event. A reader whose offset is not in the window gets Stale and reads
//     the stream;
//   - after a watch begins, or Follower.Await returns, every change either shows in a linearizable
//     read that begins then, or is reported, or is followed by a gap;
//   - Publish never waits for a consumer or a node, and costs three atomic loads while nobody
//     follows;
//   - readers hold offsets and not places in the window, so a slow reader holds no memory. Windows,
//     watches, sessions and queues are bounded.
//
// The package does not know HTTP, NATS, Raft or how calls travel. DESIGN.md gives the reasons.
package feed

import (
	"context"
	"sync"
	"sync/atomic"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/store"
	"ursula/core/stream"
)

// Cluster connects a feed to the other nodes. All fields are required.
type Cluster struct {
	Self    string          // id of this node or edge
	Nodes   func() []string // all nodes, including this one
	Groups  func() []uint32 // the groups that can have streams
	Leaders store.Reader    // reads linearizably
	Bus     Bus

	Has    func(stream.Name) bool // reports whether this process has a replica of the stream
	HasAll func() bool            // reports whether this process has replicas of all streams

	// Sync calls the handler that Serve returned on a node, which may be this one. It should
	// fail at once if the node is down.
	Sync func(ctx context.Context, node string, request []byte) ([]byte, error)
}

// Bus carries hints from other nodes to Feed.Hint, and may lose, repeat or reorder them. Its
// methods must not block.
type Bus interface {
	Interest(stream.Name)   // asks for the events of a name
	Uninterest(stream.Name) // undoes that
}

// Node is what a feed needs to serve other processes. An edge has none.
type Node struct {
	ID       string
	Replicas func() []Replica
	Send     func(*stream.Event) // sends a hint over the bus; it must not block
}

// Feed is the change feed of one process. Its methods may be called concurrently.
type Feed struct {
	*Hub
	followers followers
	source    source
	tracker   *tracker
	rereader  rereader

	cluster atomic.Pointer[Cluster] // nil on a standalone node
	node    atomic.Pointer[Node]
}

// New returns a feed of the changes that are passed to Publish.
func New(o Options) *Feed {
	f := &Feed{Hub: NewHub(o)}
	f.Hub.onWatch, f.Hub.onMiss = f.onWatch, f.onMiss
	f.followers.active, f.source.sessions = make(map[*Follower]struct{}), make(map[string]*session)
	f.tracker = newTracker(f.Report, f.Gap)
	f.rereader = rereader{
		hub: f.Hub, tracker: f.tracker, gap: make(chan struct{}, 1), reading: make(map[stream.Name]bool),
		behind: dirty.NewSet[stream.Name](), suspect: dirty.NewSet[stream.Name](), added: dirty.NewSet[stream.Name](),
	}
	return f
}

// Follow returns a follower without keys. It holds nothing once its keys are removed.
func (f *Feed) Follow(c Consumer) *Follower {
	return &Follower{all: &f.followers, tracker: f.tracker, consumer: c}
}

// Publish distributes the events that a replica on this node has applied, as Hub.Publish does.
func (f *Feed) Publish(events []stream.Event) {
	f.Hub.Publish(events)
	f.followers.deliver(events)
	for _, process := range f.source.record(events) {
		n := f.node.Load()
		n.Send(&stream.Event{Name: mailbox(process), To: uint64(len(n.ID)), Data: []byte(n.ID)})
	}
}

// mailbox is the name under which a process gets nudges: hints whose data is the id of a node that
// has changes for it. No stream has this name.
func mailbox(process string) stream.Name { return stream.Name("@" + process) }

// Hint takes an event from the bus, as Hub.Hint does.
func (f *Feed) Hint(e *stream.Event) {
	if e.Name[0] == '@' {
		f.tracker.nudged(string(e.Data))
	} else {
		f.Hub.Hint(e)
	}
}

// Report distributes committed states that another node has reported, without their data.
func (f *Feed) Report(changes []stream.Event) {
	f.followers.deliver(changes)
	for i := range changes {
		if f.lacks(&changes[i]) {
			f.rereader.behind.Mark(changes[i].Name)
		}
	}
}

// Gap makes all consumers read what they follow again.
func (f *Feed) Gap() {
	f.followers.gap()
	dirty.Wake(f.rereader.gap)
}

// Restored reports that a Raft snapshot has replaced the state of a replica, whose changes were not
// published. That is a gap, unless the leaders report them.
func (f *Feed) Restored() {
	if !f.tracker.syncs() {
		f.Gap()
	}
}

// Current reports whether everything that was acknowledged a second ago has been reported, as a
// change or as a gap. It is always false in a process that has no reason to sync.
func (f *Feed) Current() bool { return f.tracker.current() }

// IsTail reports whether the newest event of a stream left it open with this tail, and the next
// change will be noticed within a second.
func (f *Feed) IsTail(name stream.Name, at stream.Offset) bool {
	return f.Current() && f.Hub.IsTail(name, at)
}

// Serve returns the handler of other processes' syncs.
func (f *Feed) Serve(n Node) func(ctx context.Context, from string, payload []byte) ([]byte, error) {
	f.node.Store(&n)
	return func(_ context.Context, from string, payload []byte) ([]byte, error) {
		r, err := decodeRequest(payload)
		if err != nil {
			return nil, err
		}
		a := f.source.answer(from, &r, n.Replicas)
		return a.encode(), nil
	}
}

// Run follows the changes on other nodes until ctx ends. A standalone node does not call it.
func (f *Feed) Run(ctx context.Context, c Cluster) {
	f.cluster.Store(&c)
	f.eachWatched(c.Bus.Interest)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { f.tracker.run(ctx, &c) })
	work.Go(func() { f.rereader.run(ctx, &c) })
	for backoff.Sleep(ctx, sessionTimeout/2) == nil {
		f.source.expire()
	}
}

// onWatch follows a stream from its first watch until it no longer lingers.
func (f *Feed) onWatch(name stream.Name, watched bool) {
	c := f.cluster.Load()
	if !watched {
		f.tracker.want(keyOf(string(name), kindWatch), -1)
		if c != nil {
			c.Bus.Uninterest(name)
		}
		return
	}
	f.tracker.want(keyOf(string(name), kindWatch), 1)
	if c != nil {
		c.Bus.Interest(name)
		f.rereader.added.Mark(name)
	}
}

// onMiss is called for a hint that the hub cannot use. A replica here will publish the event in a
// moment.
func (f *Feed) onMiss(name stream.Name) {
	if c := f.cluster.Load(); c != nil && !c.Has(name) {
		f.rereader.behind.Mark(name)
	}
}
