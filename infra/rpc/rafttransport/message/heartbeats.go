package message

import "github.com/hashicorp/raft"

// MaxHeartbeats is how many groups' heartbeats share a message. They fit into a frame,
// whatever their numbers and terms are.
const MaxHeartbeats = 4096

// Heartbeats are the heartbeats of several groups to one node.
type Heartbeats []GroupTerm

// GroupTerm says that the sender leads a group in a term.
type GroupTerm struct {
	Group uint32
	Term  uint64
}

// Confirmations answer Heartbeats: a bit for each of them, in their order, the lowest bit of
// a byte first. It is set if the group follows the sender in that term and has noted the
// heartbeat. The leader sends the others again, as requests of their own.
type Confirmations []byte

// NewConfirmations returns an answer to n heartbeats that confirms none of them.
func NewConfirmations(n int) Confirmations { return make(Confirmations, (n+7)/8) }

// Set confirms heartbeat i.
func (c Confirmations) Set(i int) { c[i/8] |= 1 << (i % 8) }

// Has reports whether heartbeat i is confirmed.
func (c Confirmations) Has(i int) bool { return i/8 < len(c) && c[i/8]&(1<<(i%8)) != 0 }

func (f *fields) heartbeats(h *Heartbeats) {
	n := f.Count(len(*h), 2)
	if n > MaxHeartbeats {
		f.Fail("count")
		return
	}
	if f.Reading {
		*h = make(Heartbeats, n)
	}
	for i := range *h {
		f.groupTerm(&(*h)[i])
	}
}

func (f *fields) groupTerm(g *GroupTerm) {
	group := uint64(g.Group)
	f.Uint(&group)
	f.Uint(&g.Term)
	if f.Reading && group > 1<<32-1 {
		f.Fail("group")
	}
	g.Group = uint32(group)
}

// IsHeartbeat reports whether r only says who leads in which term. Raft has no other mark
// for it.
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && len(r.Addr) > 0 && len(r.Entries) == 0 &&
		r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && r.LeaderCommitIndex == 0
}
