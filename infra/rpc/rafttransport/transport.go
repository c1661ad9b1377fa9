// Package rafttransport carries the messages of hashicorp/raft between nodes, for all groups of
// a node, on the connections of package transport. It knows Raft's messages, and neither
// members nor what a group holds.
//
// The path of a leader's entries:
//
//	StoreLogs ── SendAhead ──> pipeline ── Conn.Send ──> Transport.receive ─── enqueue ────> main loop
//	    |                         |                                                              |
//	    v                         |                                                    store, then respond
//	the leader's disk             |                                                              |
//	    |                         v                                                              v
//	raft.AppendEntries ── adopt ─> future <── Answered <── the same connection <── Group.answer <─'
//
// Heartbeats of many groups share a message, and the reader of the connection answers them.
// Votes wait for their answer. A snapshot has a stream of its own.
//
// Invariants:
//   - Raft counts an answer as a contact with the follower. So it gets no answer that belongs to
//     another request, and none for a request whose answer was lost.
//   - A request's commit index never exceeds its last entry.
//   - Requests for entries of one group arrive in the order in which they were sent. Heartbeats
//     and votes may overtake them.
//
// See DESIGN.md for the rationale, and package message for the encoding.
package rafttransport

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport"
)

// Options configure a Transport. Node is required.
type Options struct {
	// Node is the id of this node.
	Node string
	// Timeout bounds each request but for snapshots and votes; see also entryTimeout. The default
	// is 5 s.
	Timeout time.Duration
	// SnapshotIdle is how long a small snapshot may make no progress (see rpc.StateIdle). The
	// default is 30 s.
	SnapshotIdle time.Duration
	// EntryBytes bounds the large requests that this node has received and not answered; it refuses
	// more. Each follower is sent a quarter as much at a time. A single request may be larger. The
	// default is no limit.
	EntryBytes int64
	// Secret reports whether the data of an entry may contain keys or credentials. Such an entry is
	// not compressed. By default none is secret.
	Secret func(data []byte) bool
}

// Transport carries the messages of all Raft groups of a node.
type Transport struct {
	links        *transport.Transport
	options      Options
	acknowledged acknowledged
	counts       SnapshotStats
	memory       *entryMemory
	snapshots    net.Listener
	done         sync.WaitGroup // goroutines of the transport

	mu     sync.RWMutex
	closed bool
	groups map[uint32]*Group

	heartbeats heartbeats
}

// New returns a transport on links. It registers itself for ClassLog and the snapshot service.
func New(links *transport.Transport, o Options) *Transport {
	if o.Timeout == 0 {
		o.Timeout = 5 * time.Second
	}
	if o.SnapshotIdle == 0 {
		o.SnapshotIdle = 30 * time.Second
	}
	t := &Transport{
		links: links, options: o, snapshots: links.Service(rpc.ServiceSnapshot), groups: map[uint32]*Group{},
		heartbeats: heartbeats{collecting: map[*transport.Conn]*round{}}, memory: newEntryMemory(o.EntryBytes),
	}
	t.done.Go(t.acceptSnapshots)
	links.HandleRaw(t.receive)
	return t
}

// Close closes all groups. Close the links before.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	groups := t.groups
	t.groups = nil
	t.mu.Unlock()
	for _, g := range groups {
		_ = g.Close()
	}
	err := t.snapshots.Close()
	t.done.Wait()
	return err
}

func (t *Transport) lookup(id uint32) *Group {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.groups[id]
}

var (
	errNoGroup    = errors.New("the node does not have the group")
	errNotAwaited = errors.New("the request is outdated")
)

func unreachable(cause error) error { return fmt.Errorf("%w: %w", transport.ErrUnreachable, cause) }

func lost(cause error) error { return fmt.Errorf("%w: %w", transport.ErrLost, cause) }

// Acknowledgement is the end of a group's log that a data directory has acknowledged to this
// node: its newest term, and the index of the last entry in that term.
type Acknowledgement struct {
	Disk        string // id of the data directory
	Group       uint32
	Term, Index uint64
}

// acknowledged holds the newest acknowledgement of each data directory and group. It is sharded by
// group, so that the readers of different connections rarely contend.
type acknowledged [16]struct {
	mu     sync.Mutex
	newest map[logKey]position
}

type logKey struct {
	disk  string
	group uint32
}

// Acknowledged returns the acknowledgements since New.
func (t *Transport) Acknowledged() []Acknowledgement {
	var all []Acknowledgement
	for i := range t.acknowledged {
		shard := &t.acknowledged[i]
		shard.mu.Lock()
		for of, end := range shard.newest {
			all = append(all, Acknowledgement{of.disk, of.group, end.term, end.index})
		}
		shard.mu.Unlock()
	}
	return all
}

func (a *acknowledged) note(of logKey, end position) {
	shard := &a[of.group%uint32(len(a))]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if shard.newest == nil {
		shard.newest = make(map[logKey]position)
	}
	if before := shard.newest[of]; end.term > before.term || end.term == before.term && end.index > before.index {
		shard.newest[of] = end
	}
}

// noteEntries notes that the peer has all entries up to the last of a request.
func (g *Group) noteEntries(c *transport.Conn, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if resp.Success {
		g.t.acknowledged.note(logKey{c.Peer().Disk, g.id}, position{args.Term, last(args).index})
	}
}

// noteVote notes that the peer has voted in a term.
func (g *Group) noteVote(c *transport.Conn, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) {
	if resp.Granted {
		g.t.acknowledged.note(logKey{c.Peer().Disk, g.id}, position{term: args.Term})
	}
}
