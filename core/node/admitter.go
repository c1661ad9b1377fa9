package node

import (
	"context"
	"slices"

	"ursula/core/base/buggify"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// admitter admits the commands of clients, in three stages: reserve, once for a request;
// proposer.admit, for each group that the command is sent to; and proposer.admitAsLeader, for each
// attempt on the leader. Goroutines (writer) and event loops (begin) run all of them, so a new
// check belongs in one of them.
type admitter struct {
	proposer *proposer
	memory   *memory
	expiry   *expiry
}

// reserve checks a command's size, and reserves memory for its data. The caller
// releases size. Unless mayWait is set, reserve does not block.
func (a *admitter) reserve(ctx context.Context, id uint32, c *stream.Command, mayWait bool) (size int64, err error) {
	if err := a.memory.checkSize(id, c); err != nil {
		return 0, err
	}
	if !mayWait {
		return a.memory.admit(id, c)
	}
	size, err = a.memory.await(ctx, id, c)
	return size, replica.Unavailable(err)
}

// begin admits proposals for a group, and passes on those that need not wait: to send, which must
// forward them to another node, or else to the local replica, which the caller has seen to lead. It
// has the contract of forward.Node.BeginHere. It refuses nothing: a command that fails a check gets
// forward.ErrWaits, and a goroutine admits it again.
func (a *admitter) begin(g *replica.Group, proposals []group.Proposal, reply group.Reply, send func([]*group.Proposal, group.Reply) error) error {
	in := &admission{Reply: reply, admitter: a, group: g, leads: send == nil, admitted: make([]*group.Proposal, 0, len(proposals))}
	var waiting []stream.Name
	for i := range proposals {
		p := &proposals[i]
		if slices.Contains(waiting, p.Command.Name) || !in.admit(p) {
			p.Err, waiting = forward.ErrWaits, append(waiting, p.Command.Name)
		}
	}
	if len(in.admitted) == 0 {
		return forward.ErrWaits
	}
	a.proposer.journal.load(g.ID).Add(in.journalBytes())
	if in.leads {
		send = g.Engine.Begin
	}
	err := send(in.admitted, in)
	if err != nil {
		in.release()
	}
	return err
}

// scheduleExpiry schedules the expiry of a stream that a command has created. It matters only on
// the leader.
func (a *admitter) scheduleExpiry(r *stream.Result, err error) {
	if err == nil && r.Info != nil {
		a.expiry.schedule(r.Info.Expiry, a.proposer.now())
	}
}

// admission holds admitted commands, which count against the memory and the journal until their
// outcomes are known.
type admission struct {
	group.Reply
	*admitter
	group    *replica.Group
	leads    bool // the commands go to the local replica
	admitted []*group.Proposal
	bytes    int64 // total size of the admitted commands' data
}

func (in *admission) admit(p *group.Proposal) bool {
	if buggify.Fail("node: a command cannot be proposed without waiting") {
		return false
	}
	size, err := in.reserve(p.Context, in.group.ID, p.Command, false)
	if err != nil {
		return false
	}
	var refused error
	if err = in.proposer.admit(p.Context, in.group, nil, p.Command, false); err == nil && in.leads {
		refused, err = in.proposer.admitAsLeader(p.Context, in.group, p.Command, false)
	}
	if refused != nil || err != nil {
		in.memory.Release(size)
		return false
	}
	in.proposer.stamp(in.group.ID, p.Command)
	in.admitted, in.bytes = append(in.admitted, p), in.bytes+size
	return true
}

func (in *admission) journalBytes() int64 { return in.bytes + int64(len(in.admitted))*entryOverhead }

func (in *admission) release() {
	in.proposer.journal.load(in.group.ID).Add(-in.journalBytes())
	in.memory.Release(in.bytes)
	for _, p := range in.admitted {
		in.proposer.stamped(p.Command.Op)
	}
}

// Done implements group.Reply.
func (in *admission) Done() {
	in.release()
	for _, p := range in.admitted {
		p.Result.Err = in.proposer.explainLimit(in.group.ID, p.Command, p.Result.Err)
		in.scheduleExpiry(&p.Result, p.Err)
		in.proposer.afterProposal(p.Context, in.group, p.Command, &p.Result, p.Err)
	}
	in.Reply.Done()
}
