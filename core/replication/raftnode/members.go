package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// View is this node's view of its group's leader, members and progress at one moment.
type View struct {
	Leader   string // id of the node that leads; "" when none is known
	Term     uint64
	Leads    bool     // this node is the leader and is ready to serve requests
	Voters   []string // voters in the newest configuration, committed or not
	Learners []string // members that receive the log but do not vote
	Settled  bool     // this node leads, and the configuration in Voters and Learners is committed
	Last     uint64   // index of the newest log entry here
	Applied  uint64   // index of the newest command applied here
	// Agreed is a committed part of the log in which the group had these Voters, or zero if none is
	// known. Replicas whose spans overlap must have the same voters.
	Agreed Span
	// Successor is the first leader that followed this node's latest leadership, which may be this
	// node again. It is "" until there has been one.
	Successor string
}

// View describes the group. It allocates, and takes the lock of the log.
func (n *Node) View() View {
	v := View{Term: n.raft.CurrentTerm(), Leads: n.Term() != 0, Last: n.raft.LastIndex(), Applied: n.progress.get()}
	known := n.leader.current.Load()
	v.Leader, v.Successor = known.id, known.successor
	commit := n.raft.CommitIndex()
	v.Voters, v.Learners = n.configuration.servers()
	v.Agreed = n.configuration.committedSpan(commit)
	// On a serving leader, the configuration is committed unless one of the leader's own membership
	// changes is in progress. Changes by earlier leaders need no check, because a leader serves
	// only after it has committed all entries of earlier terms. A change also ends when Raft steps
	// down, which n.leadership learns only later.
	v.Settled = v.Leads && n.configuration.changing.Load() == 0 && n.raft.State() == raft.Leader && n.leadsIn(v.Term)
	return v
}

// Voters returns the voters of the newest configuration, committed or not. Unlike View, it takes no
// lock.
func (n *Node) Voters() []string {
	voters, _ := n.configuration.servers()
	return voters
}

// AddLearner adds a non-voting member, and returns once the change is committed. Only the leader
// can change the membership, one change at a time.
func (n *Node) AddLearner(ctx context.Context, id string) error {
	n.configuration.alone.Store(false) // must never be true while the group has another member
	return n.change(ctx, func() raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
	})
}

// Remove takes a node out of the group, unless the configuration changes first. A delayed request
// could otherwise remove a second voter after another leader has removed the surplus one.
func (n *Node) Remove(ctx context.Context, id string) error {
	current, err := n.configuration.storedConfiguration()
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	return n.change(ctx, func() raft.IndexFuture {
		return n.raft.RemoveServer(raft.ServerID(id), current.Index, 0)
	})
}

// Transfer makes another voter the leader. It fails at once if that voter is unreachable, because
// Raft would accept no proposals while it waited for the voter.
//
// After a failed transfer, Transfer does not try the same target again in the same term. The reason
// is that Raft may still have a request of the failed transfer queued for that target (see
// Raft.leadershipTransfer). A second transfer would block behind that request, and this node could
// not serve meanwhile. If this node lost its leadership during the wait, the second transfer would
// block forever. A new term discards the queued request.
//
// So a retry for the same target takes two calls of Transfer. The first call only starts a new
// term, and returns an error. The second call transfers the leadership.
func (n *Node) Transfer(ctx context.Context, id string) error {
	if to, ok := n.options.Transport.(waitingTransport); ok && !to.Reaches(id) {
		return fmt.Errorf("%w: %s", errUnreachable, id)
	}
	term := n.Term()
	if term == 0 {
		return group.ErrNoLeader
	}
	buggify.Delay("raftgroup: between the checks of a transfer and its start")
	// Wait for the log entry being proposed, if any: a transfer would leave its outcome unknown.
	select {
	case n.proposalSlot <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return n.await(ctx, func() error {
		// The slot is held until the transfer ends, even if ctx ends earlier.
		defer func() { <-n.proposalSlot }()
		return n.transfer(id, term)
	})
}

// transfer makes one attempt to transfer the leadership to the node id. It fails unless this node
// still leads in the given term. The caller holds n.proposalSlot.
func (n *Node) transfer(id string, term uint64) error {
	if !n.leadsIn(term) {
		return group.ErrNoLeader
	}
	if failed, _ := n.leadership.failedTransfers.Load(id); failed == term {
		n.elector.beginTerm()
		return fmt.Errorf("%w: %s", errRetryNextTerm, id)
	}
	err := n.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)).Error()
	if err != nil && !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		n.leadership.failedTransfers.Store(id, term)
	}
	return err
}

var (
	errUnreachable   = errors.New("node cannot be reached")
	errRetryNextTerm = errors.New("node did not take over in this term: try again in the next one")
)

// change starts a membership change, and waits for its result or the end of ctx. The change may
// still take effect after ctx has ended.
func (n *Node) change(ctx context.Context, begin func() raft.IndexFuture) error {
	n.configuration.changing.Add(1)
	return n.await(ctx, func() error {
		defer n.configuration.changing.Add(-1)
		return begin().Error()
	})
}

// await calls run in a goroutine, and waits for its result or the end of ctx.
func (n *Node) await(ctx context.Context, run func() error) error {
	done := make(chan error, 1)
	go func() {
		done <- func() error {
			if invariants.Enabled {
				defer n.options.Seam.Delay("a change of members or leader, or a snapshot")()
			}
			return run()
		}()
	}()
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

// Votes reports whether both of these hold: this node is a voter in the newest configuration that
// it knows, and may vote (see caughtUp). Callers use it to decide whether to serve requests from
// this replica. A node that was removed from the group must not serve, because it receives no
// further entries, and its replica falls behind.
func (n *Node) Votes() bool { return n.configuration.newestVoters().self && n.caughtUp() == nil }

// without returns list without id, and whether it contained id. It does not modify list.
func without(list []string, id string) ([]string, bool) {
	i := slices.Index(list, id)
	if i < 0 {
		return list, false
	}
	return slices.Delete(slices.Clone(list), i, i+1), true
}

// Promote makes a learner a voter, provided that the learner's node consents. The agree function
// asks the node, and returns nil if it consents.
//
// The consent ensures that a node without a replica never becomes a voter. A node that is dropping
// its replica does not consent. A node that has consented still has its replica, and can drop it
// only after the group's configuration has changed to exclude the node. So the consent is valid for
// as long as the configuration stays the same. Promote makes sure that the configuration does not
// change between the consent and the promotion:
//  1. It finds out the log index of the newest configuration. To do so, it adds the learner a
//     second time, which writes a configuration with the same members and returns its index.
//  2. It asks the node for its consent.
//  3. It tells Raft to promote the learner only if the configuration still has the index from
//     step 1. Raft checks this when it handles the request, so the check works even if the request
//     is delayed, perhaps into another term.
func (n *Node) Promote(ctx context.Context, id string, agree func(context.Context) error) error {
	if _, learners := n.configuration.servers(); !slices.Contains(learners, id) {
		return fmt.Errorf("node %s is no learner of the group", id)
	}
	n.configuration.alone.Store(false)
	var learner raft.IndexFuture
	err := n.change(ctx, func() raft.IndexFuture {
		learner = n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0)
		return learner
	})
	if err != nil {
		return err
	}
	if err := agree(ctx); err != nil {
		return fmt.Errorf("node %s does not agree to vote: %w", id, err)
	}
	return n.change(ctx, func() raft.IndexFuture {
		promotion := n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), learner.Index(), 0)
		// Raft sends the promotion before it counts the new voter, and discards an acknowledgement
		// in between. A further entry gets another one. It must not wait for proposalSlot, whose
		// holder may need that acknowledgement too.
		go func() { _ = n.barrier() }()
		return promotion
	})
}

// MayRelease returns a nil error if the given node may drop its replica of the group. Both of these
// must hold:
//   - A majority confirms, after the call began, that this node is the leader.
//   - The committed configuration does not include the given node.
//
// MayRelease also returns the term and index of the last committed entry. The given node passes
// them to Release, so that it never votes for a candidate whose log ends earlier.
func (n *Node) MayRelease(ctx context.Context, id string) (at End, err error) {
	if err := n.Confirm(ctx); err != nil {
		return at, err
	}
	buggify.Delay("raftgroup: between confirming the leadership and reading the members")
	v := n.View()
	switch {
	case !v.Settled:
		return at, fmt.Errorf("%w: the members of the group change", group.ErrNoLeader)
	case slices.Contains(v.Voters, id), slices.Contains(v.Learners, id):
		return at, fmt.Errorf("node %s is a member of the group", id)
	}
	buggify.Delay("raftgroup: between reading the members and the release position")
	p, leads := n.Position()
	if !leads || p.Term != v.Term {
		return at, group.ErrNoLeader
	}
	return End{p.Term, p.Commit}, nil
}

// onlyMember reports whether this node is the group's only member: there is no other voter, and no
// learner either.
func (n *Node) onlyMember() bool {
	f := n.raft.GetConfiguration()
	return f.Error() == nil && onlyServer(f.Configuration(), n.options.NodeID)
}

func onlyServer(c raft.Configuration, id string) bool {
	return len(c.Servers) == 1 && c.Servers[0].ID == raft.ServerID(id)
}

// awaitChanges waits until Raft has answered the membership changes in progress. A leader without a
// transport fails them within two leases. The wait is limited, because an unanswered change costs
// only a goroutine.
func (n *Node) awaitChanges() {
	deadline := time.Now().Add(5 * n.options.Timers.Lease)
	for n.configuration.changing.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(transferPause)
	}
}
