package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
)

// View is what this node knows of its group at one moment.
type View struct {
	Leader   string // id of the node that leads; "" when none is known
	Term     uint64
	Leads    bool     // this node leads and serves
	Voters   []string // of the newest configuration, committed or not
	Learners []string // get the log and do not vote
	Settled  bool     // this node leads, and voters and learners are committed
	Last     uint64   // index of the newest log entry here
	Applied  uint64   // index of the newest command applied here
}

// View describes the group.
func (e *Engine) View() View {
	v := View{Term: e.raft.CurrentTerm(), Leads: e.Leads(), Last: e.raft.LastIndex(), Applied: e.progress.get()}
	v.Leader, _ = e.Leader()
	v.Voters, v.Learners = e.servers()
	// A leader that serves has committed what it found, and all later changes are
	// its own.
	v.Settled = v.Leads && e.changing.Load() == 0 && e.Term() == v.Term
	return v
}

// Voters returns the voters of the newest configuration, committed or not.
func (e *Engine) Voters() []string {
	voters, _ := e.servers()
	return voters
}

func (e *Engine) servers() (voters, learners []string) {
	f := e.raft.GetConfiguration()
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

// AddLearner lets a node get the log without a vote. Only the leader can change
// the members, one change at a time; it returns once that is committed.
func (e *Engine) AddLearner(ctx context.Context, id string) error {
	e.alone.Store(false) // before Raft may count others
	return e.change(ctx, func() raft.IndexFuture {
		return e.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
	})
}

// Remove takes a node out of the group.
func (e *Engine) Remove(ctx context.Context, id string) error {
	return e.change(ctx, func() raft.IndexFuture {
		return e.raft.RemoveServer(raft.ServerID(id), 0, 0)
	})
}

// Transfer makes another voter the leader. Proposals are refused meanwhile, so it
// does not begin while that one is away.
//
// A transfer that fails may leave a request behind in Raft's replication to the node
// (Raft.leadershipTransfer). The next one in the same term would wait for its turn there, for
// ever if the leadership ends first, and a leader with a transfer under way serves nobody. So
// a second attempt begins a new term instead, and the third one transfers.
func (e *Engine) Transfer(ctx context.Context, id string) error {
	if to, ok := e.options.Transport.(waitingTransport); ok && !to.Reaches(id) {
		return fmt.Errorf("%w: %s", errUnreachable, id)
	}
	term := e.Term()
	if term == 0 {
		return group.ErrNoLeader
	}
	select { // between two entries: one under way would lose its leader, and its proposers would never learn the outcome
	case e.proposalSlot <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return e.await(ctx, func() raft.Future {
		defer func() { <-e.proposalSlot }() // also after ctx has ended, entries wait for the outcome
		return doneFuture{e.transfer(id, term)}
	})
}

// transfer makes one attempt in a term, and returns its outcome. The caller holds e.turn.
func (e *Engine) transfer(id string, term uint64) error {
	if !e.leadsIn(term) {
		return group.ErrNoLeader
	}
	if failed, _ := e.failedTransfers.Load(id); failed == term {
		e.beginTerm()
		return fmt.Errorf("%w: %s", errRetryNextTerm, id)
	}
	err := e.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
	if err != nil && !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		e.failedTransfers.Store(id, term)
	}
	return err
}

// beginTerm makes the leader a candidate, and waits for that: Raft could take an entry before it looks at the message.
func (e *Engine) beginTerm() {
	if candidate := e.injector.campaign(e.options.NodeID); candidate != nil {
		select {
		case <-candidate:
		case <-time.After(e.options.Timers.Election): // a Raft that has shut down does not answer
		}
	}
}

// doneFuture is a raft.Future that has its outcome.
type doneFuture struct{ err error }

// Error implements raft.Future.
func (f doneFuture) Error() error { return f.err }

var (
	errUnreachable   = errors.New("node cannot be reached")
	errRetryNextTerm = errors.New("node did not take over in this term: try again in the next one")
)

// change waits for Raft's answer or the end of ctx, after which the change may
// still happen.
func (e *Engine) change(ctx context.Context, begin func() raft.IndexFuture) error {
	e.changing.Add(1)
	return e.await(ctx, func() raft.Future { return changeFuture{begin(), &e.changing} })
}

// changeFuture is a change that counts as under way until it has its outcome.
type changeFuture struct {
	raft.Future
	changing *atomic.Int32
}

// Error implements raft.Future.
func (c changeFuture) Error() error {
	defer c.changing.Add(-1)
	return c.Future.Error()
}

func (e *Engine) await(ctx context.Context, begin func() raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- begin().Error() }()
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNotLeader) {
			return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// quorum returns the other voters, and how many of them make a majority: with
// this node, or without it if it has no vote, being about to be removed. The
// slice must not be changed.
func (e *Engine) quorum() (others []string, need int) {
	v := e.newestVoters()
	return v.others, v.need
}

// Votes reports whether this node is a voter, by the newest configuration that it has, and may vote. Raft gives a node that
// is removed no further entries.
func (e *Engine) Votes() bool { return e.newestVoters().self && e.Ready() == nil }

func (e *Engine) newestVoters() *voters {
	c := e.raft.GetConfiguration().Configuration()
	v := e.voters.Load()
	if v == nil || !v.of(c) {
		v = votersOf(c, e.options.NodeID)
		e.voters.Store(v)
	}
	return v
}

// voters is a configuration as reads need it, many times for each change.
type voters struct {
	servers []raft.Server // of the configuration
	others  []string
	need    int
	self    bool // this node is one of them
}

// votersOf lists the others beginning behind self, as in a ring: when each node asks the
// first ones, all are asked as often.
func votersOf(c raft.Configuration, self string) *voters {
	v := &voters{servers: c.Servers}
	var before []string
	count := 0
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if count++; s.ID == raft.ServerID(self) {
			before, v.others = v.others, nil
			continue
		}
		v.others = append(v.others, string(s.ID))
	}
	v.others = append(v.others, before...)
	v.need = count/2 + 1
	if v.self = len(v.others) < count; v.self {
		v.need--
	}
	return v
}

// of reports whether v was made of c: Raft makes a new list for each change.
func (v *voters) of(c raft.Configuration) bool {
	if len(c.Servers) == 0 || len(v.servers) == 0 {
		return len(c.Servers) == len(v.servers)
	}
	return len(c.Servers) == len(v.servers) && &c.Servers[0] == &v.servers[0]
}

// without returns a list without id, and whether it was there.
func without(list []string, id string) ([]string, bool) {
	i := slices.Index(list, id)
	if i < 0 {
		return list, false
	}
	return slices.Delete(slices.Clone(list), i, i+1), true
}

// Promote makes a learner a voter once agree, which asks that node, returns nil. A node that drops its replica does not
// agree, and drops it only if the group's configuration lacks the node.
//
// Promote first adds the learner again, which changes nothing but the index of the configuration. The promotion is valid for
// this configuration only. So if Raft looks at the request late, perhaps in another term, the node has been a member all the
// time, and has kept its replica.
func (e *Engine) Promote(ctx context.Context, id string, agree func(context.Context) error) error {
	if _, learners := e.servers(); !slices.Contains(learners, id) {
		return fmt.Errorf("node %s is no learner of the group", id)
	}
	e.alone.Store(false)
	var learner raft.IndexFuture
	err := e.change(ctx, func() raft.IndexFuture {
		learner = e.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
		return learner
	})
	if err != nil {
		return err
	}
	if err := agree(ctx); err != nil {
		return fmt.Errorf("node %s does not agree to vote: %w", id, err)
	}
	return e.change(ctx, func() raft.IndexFuture {
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), learner.Index(), 0)
	})
}

// MayRelease returns nil if another node may drop its replica of the group: this node leads, which a majority has confirmed
// after the call, and the committed configuration lacks the other node. It also returns the last committed entry.
func (e *Engine) MayRelease(ctx context.Context, id string) (at End, err error) {
	if err := e.Confirm(ctx); err != nil {
		return at, err
	}
	v := e.View()
	switch {
	case !v.Settled:
		return at, fmt.Errorf("%w: the members of the group change", group.ErrNoLeader)
	case slices.Contains(v.Voters, id), slices.Contains(v.Learners, id):
		return at, fmt.Errorf("node %s is a member of the group", id)
	}
	p, leads := e.Position()
	if !leads || p.Term != v.Term {
		return at, group.ErrNoLeader
	}
	return End{p.Term, p.Commit}, nil
}
