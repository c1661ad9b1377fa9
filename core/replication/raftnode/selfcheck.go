package raftnode

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

// selfCheck reports the violations of Raft's rules that a replica can see without reading its disk.
// It changes nothing: the damage is done by then, and stopping could take the majority with it.
type selfCheck struct {
	group      uint32
	violations *invariants.Violations

	mu     sync.Mutex
	term   uint64 // the latest with a known leader
	leader string
	// members is the newest committed configuration that Raft has read from the log or from a
	// snapshot.
	members      raft.Configuration
	membersIndex uint64
}

// setsTerm is called with each term that Raft adopts, and the highest one before it.
func (c *selfCheck) setsTerm(term, highest uint64) {
	if term < highest {
		c.violations.Report(invariants.TermFalls, "group", c.group, "from", highest, "to", term)
	}
}

// leads records that a node, which may be this one, acts as the leader of a term.
func (c *selfCheck) leads(term uint64, id []byte) {
	c.mu.Lock()
	if term > c.term {
		c.term, c.leader = term, string(id)
	}
	first, second := c.leader, term == c.term && c.leader != string(id)
	c.mu.Unlock()
	if second {
		c.violations.Report(invariants.TwoLeaders, "group", c.group, "term", term, "first", first, "second", string(id))
	}
}

// committed is called with the configuration of each entry that is applied, and of each snapshot
// that is opened.
func (c *selfCheck) committed(index uint64, members raft.Configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index >= c.membersIndex {
		c.members, c.membersIndex = members, index
	}
}

// checkMembers compares the configuration of a new leader with that of its log. Call it once all
// entries up to the given index are applied.
func (n *Node) checkMembers(term, applied uint64) {
	c := &n.check
	c.mu.Lock()
	stored := c.members
	c.mu.Unlock()
	used := n.raft.GetConfiguration().Configuration()
	if n.configuration.newest.Load() > applied || n.raft.CurrentTerm() != term {
		// The configuration may have changed meanwhile.
		return
	}
	if !slices.Equal(used.Servers, stored.Servers) {
		c.violations.Report(invariants.VotersUnstored, "group", c.group, "term", term, "used", used.Servers, "stored", stored.Servers)
	}
}
