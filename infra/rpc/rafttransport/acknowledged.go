package rafttransport

import (
	"sync"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/transport"
)

// Acknowledgement is the end of a group's log that a data directory has acknowledged to this
// node: its newest term, and the index of the last entry in that term.
type Acknowledgement struct {
	Disk        string // id of the data directory
	Group       uint32
	Term, Index uint64
}

// acknowledged holds the newest acknowledgement of each data directory and group.
type acknowledged struct {
	mu     sync.Mutex
	newest map[logOf]position
}

type logOf struct {
	disk  string
	group uint32
}

// Acknowledged returns the acknowledgements since New.
func (t *Transport) Acknowledged() []Acknowledgement {
	a := &t.acknowledged
	a.mu.Lock()
	defer a.mu.Unlock()
	all := make([]Acknowledgement, 0, len(a.newest))
	for of, end := range a.newest {
		all = append(all, Acknowledgement{of.disk, of.group, end.term, end.index})
	}
	return all
}

func (a *acknowledged) note(of logOf, end position) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if before := a.newest[of]; end.term > before.term || end.term == before.term && end.index > before.index {
		a.newest[of] = end
	}
}

// noteEntries notes that the peer has all entries up to the last of a request.
func (g *Group) noteEntries(c *transport.Conn, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if resp.Success {
		g.t.acknowledged.note(logOf{c.Peer().Disk, g.id}, position{args.Term, last(args).index})
	}
}

// noteVote notes that the peer has voted in a term.
func (g *Group) noteVote(c *transport.Conn, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) {
	if resp.Granted {
		g.t.acknowledged.note(logOf{c.Peer().Disk, g.id}, position{term: args.Term})
	}
}
