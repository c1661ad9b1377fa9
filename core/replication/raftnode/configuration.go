package raftnode

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var (
	errUnstoredConfiguration = errors.New("the configuration in memory is not stored")
	errCampaigning           = errors.New("a candidate keeps its configuration")
)

// configurationState relates the configuration that Raft has in memory to the log.
type configurationState struct {
	node   *Node
	voters atomic.Pointer[voters] // see newestVoters
	// alone is true while this node is the group's only member. Reads then skip the check that this
	// node still leads, so alone must never be true while another member exists. It therefore
	// becomes false before a node is added, and true again only after the removal of all other
	// nodes is committed.
	alone    atomic.Bool
	changing atomic.Int32 // number of membership changes in progress
	// unstored is true from a leader's failure to store a configuration entry until Raft has the
	// stored configuration again. The replica takes no part in its group meanwhile (see
	// voteStore.requireStored).
	unstored atomic.Bool
	// newest is at least the index of each configuration entry in the log. It rises before Raft
	// adopts one.
	newest atomic.Uint64
}

// mayChangeVoters returns an error while this node is a candidate. Call it on Raft's main loop,
// before a write that makes Raft adopt another configuration.
//
// Raft.runCandidate computes its majority before the pre-vote, and asks for votes in the
// configuration that it has afterwards. In between, a leader's snapshot does not end the campaign,
// nor do its entries after a TimeoutNow. A minority could then elect this node. The leader tries
// again, and its heartbeats end this campaign or the next.
func (cs *configurationState) mayChangeVoters() error {
	<-cs.node.started
	if cs.node.raft.State() == raft.Candidate {
		return errCampaigning
	}
	return nil
}

// Span is a range of log indexes, including both ends.
type Span struct{ From, To uint64 }

// committedSpan returns committed indexes at which Raft's configuration was in effect, or the zero
// Span if it may be uncommitted. The caller must read commit first, then the configuration, and
// then call committedSpan.
func (cs *configurationState) committedSpan(commit uint64) Span {
	cs.node.tail.mu.Lock()
	// An installed snapshot brings a configuration.
	from := max(cs.newest.Load(), cs.node.tail.base.Index, 1)
	cs.node.tail.mu.Unlock()
	if from > commit {
		return Span{}
	}
	return Span{from, commit}
}

// configurationToRestore returns the newest stored configuration entry if Raft has adopted one that
// is not stored, and otherwise nil. That entry is committed, because a leader begins no change
// before the previous one is.
func (cs *configurationState) configurationToRestore() (*raft.Log, error) {
	if !cs.unstored.Load() {
		return nil, nil
	}
	return cs.storedConfiguration()
}

// storedConfiguration returns the newest configuration entry of the log, or else that of the
// snapshot.
func (cs *configurationState) storedConfiguration() (*raft.Log, error) {
	newest, err := cs.node.options.Snapshots.List()
	if err != nil {
		return nil, err
	}
	snapshot := new(raft.SnapshotMeta)
	if len(newest) > 0 {
		snapshot = newest[0]
	}
	index, err := cs.node.tail.LastIndex()
	for ; err == nil && index > snapshot.Index; index-- {
		entry := new(raft.Log)
		if err = cs.node.tail.GetLog(index, entry); err == nil && entry.Type == raft.LogConfiguration {
			return entry, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return &raft.Log{Index: snapshot.ConfigurationIndex, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(snapshot.Configuration)}, nil
}

func (cs *configurationState) servers() (voters, learners []string) {
	f := cs.node.raft.GetConfiguration()
	if f.Error() != nil {
		return nil, nil
	}
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		} else {
			learners = append(learners, string(s.ID))
		}
	}
	return voters, learners
}

// quorum returns the other voters, and how many of them are needed for a majority. This node counts
// towards the majority unless it is not a voter, as during its own removal. The caller must not
// modify the slice.
func (cs *configurationState) quorum() (others []string, need int) {
	v := cs.newestVoters()
	return v.others, v.need
}

func (cs *configurationState) newestVoters() *voters {
	c := cs.node.raft.GetConfiguration().Configuration()
	v := cs.voters.Load()
	if v == nil || !v.of(c) {
		v = votersOf(c, cs.node.options.NodeID)
		cs.voters.Store(v)
	}
	return v
}

// voters holds the voters of a Raft configuration other than this node, and how many of them are
// needed for a majority (see configurationState.quorum). The node caches these values, because
// every linearizable read needs them.
type voters struct {
	servers []raft.Server // the configuration from which the other fields were computed
	others  []string
	need    int
	self    bool // this node is a voter
}

// votersOf computes the other voters of the configuration c, and how many of them a majority needs.
// The list of other voters starts after this node and wraps around: for node b of a, b and c, it is
// c, a. A leader asks the first voters in its list to confirm its leadership, so this order spreads
// those requests evenly over the nodes.
func votersOf(c raft.Configuration, self string) *voters {
	v := &voters{servers: c.Servers}
	var before []string
	count := 0
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		count++
		if s.ID == raft.ServerID(self) {
			before, v.others = v.others, nil
			continue
		}
		v.others = append(v.others, string(s.ID))
	}
	v.others = append(v.others, before...)
	v.need = count/2 + 1
	v.self = len(v.others) < count
	if v.self {
		v.need--
	}
	return v
}

// of reports whether v was computed from the configuration c. It compares only the address and
// length of the server slices. That is enough, because Raft allocates a new slice for each
// configuration change.
func (v *voters) of(c raft.Configuration) bool {
	if len(c.Servers) == 0 || len(v.servers) == 0 {
		return len(c.Servers) == len(v.servers)
	}
	return len(c.Servers) == len(v.servers) && &c.Servers[0] == &v.servers[0]
}
