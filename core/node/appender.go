package node

import (
	"cmp"
	"errors"
	"slices"

	"ursula/core/base/invariants"
	"ursula/core/base/rpc"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
)

// appender implements store.Appender. It makes one attempt without blocking, in which the appends
// for a group share a log entry, and a call if another node leads. An append without a final
// outcome then goes through writer.Append, on a goroutine, so waits and retries exist only there.
type appender struct {
	groups   *replica.Set
	admitter *admitter
	writer   *writer
}

// An attempt takes further pipelines up to attemptBytes, so that a call fits into one frame of the
// transport. Each append counts for appendOverhead besides its data.
const (
	attemptBytes   = 56 << 10
	appendOverhead = 128
)

// pipeline is an append with those that follow it (store.Append.Follows).
type pipeline struct {
	appends []*store.Append
	bytes   int
	group   uint32
	// resendable is 1 if all appends can be resent, and otherwise 0. The two kinds do not share a
	// call, because only a call that can be resent is abandoned when its leader is replaced.
	resendable int
}

func comparePipelines(a, b pipeline) int {
	return cmp.Or(cmp.Compare(a.group, b.group), a.resendable-b.resendable)
}

// pipelineLength returns the length of the pipeline that begins with the first append.
func pipelineLength(appends []*store.Append) (n int) {
	for n = 1; n < len(appends) && appends[n].Follows; n++ {
	}
	return n
}

// BeginAppends implements store.Appender.
func (a *appender) BeginAppends(appends []*store.Append) {
	pipelines := make([]pipeline, 0, 64)
	for len(appends) > 0 {
		n := pipelineLength(appends)
		pipelines, appends = append(pipelines, a.pipelineOf(appends[:n])), appends[n:]
	}
	slices.SortFunc(pipelines, comparePipelines)
	outboxes := make([]rpc.Outbox, 0, 8)
	for len(pipelines) > 0 {
		n, bytes := 1, pipelines[0].bytes
		for ; n < len(pipelines) && comparePipelines(pipelines[0], pipelines[n]) == 0; n++ {
			bytes += pipelines[n].bytes
			if bytes > attemptBytes {
				break
			}
		}
		if outbox := a.begin(pipelines[:n]); outbox != nil && !slices.Contains(outboxes, outbox) {
			outboxes = append(outboxes, outbox)
		}
		pipelines = pipelines[n:]
	}
	for _, outbox := range outboxes {
		outbox.Flush()
	}
}

func (a *appender) pipelineOf(appends []*store.Append) pipeline {
	p := pipeline{appends: appends, group: a.groups.GroupOf(appends[0].Command.Name), resendable: 1}
	for _, each := range appends {
		c := &each.Command
		invariants.Check(c.Name == appends[0].Command.Name, "the appends of a pipeline are for one stream")
		c.Op, c.Limits.Producers = stream.OpAppend, a.writer.maxProducers
		p.bytes += len(c.Data) + appendOverhead
		if !c.Resendable() {
			p.resendable = 0
		}
	}
	return p
}

// begin starts an attempt for pipelines of one group. If it has forwarded them, it returns the
// outbox to flush.
func (a *appender) begin(pipelines []pipeline) (outbox rpc.Outbox) {
	at := newAttempt(a.writer, pipelines)
	g := a.groups.At(pipelines[0].group)
	var send func([]*group.Proposal, group.Reply) error
	if g.Remote != nil || !g.Engine.Leads() {
		send = func(admitted []*group.Proposal, reply group.Reply) (err error) {
			outbox, err = startCall(g, admitted, reply)
			return err
		}
	}
	if err := a.admitter.begin(g, at.proposals, at, send); err != nil {
		for i := range at.proposals {
			at.proposals[i].Err = forward.ErrWaits
		}
		at.Done()
	}
	return outbox
}

// startCall forwards proposals to the group's leader. It fails if that is this node, which has not
// admitted them as the leader.
func startCall(g *replica.Group, proposals []*group.Proposal, reply group.Reply) (rpc.Outbox, error) {
	if g.Remote != nil {
		return g.Remote.Start(proposals, reply)
	}
	if e, ok := g.Engine.(*forward.Engine); ok {
		return e.Start(proposals, reply)
	}
	return nil, group.ErrNoLeader
}

// attempt is the first try of some pipelines for one group.
type attempt struct {
	writer    *writer
	appends   []*store.Append
	proposals []group.Proposal // one for each append
}

func newAttempt(w *writer, pipelines []pipeline) *attempt {
	at := &attempt{writer: w, appends: make([]*store.Append, 0, len(pipelines))}
	for _, p := range pipelines {
		at.appends = append(at.appends, p.appends...)
	}
	at.proposals = make([]group.Proposal, len(at.appends))
	for i, each := range at.appends {
		at.proposals[i].Context, at.proposals[i].Command = each.Context, &each.Command
	}
	return at
}

// Done implements group.Reply.
//
// Retries keep a pipeline in order, because no append in it succeeds after one that needs a retry:
// a failure of the entry or the call hits all of them, and a wait or a split hits all later ones
// for the stream.
func (at *attempt) Done() {
	for i := 0; i < len(at.appends); {
		p := &at.proposals[i]
		if isFinal(p) {
			at.appends[i].Reply.Appended(replica.Answer(p.Result, p.Err))
			i++
			continue
		}
		end := i + pipelineLength(at.appends[i:])
		go at.retry(i, end)
		i = end
	}
}

// Send implements group.Reply.
func (*attempt) Send() {}

func isFinal(p *group.Proposal) bool {
	return !forward.NeedsRetry(p) && !errors.Is(p.Result.Err, stream.ErrMoved)
}

// retry completes the appends from first up to end, one after another.
func (at *attempt) retry(first, end int) {
	for i := first; i < end; i++ {
		p := &at.proposals[i]
		invariants.Check(p.Err != nil || p.Result.Err != nil, "no append overtakes an earlier one of its pipeline")
		result, err := replica.Answer(p.Result, p.Err)
		if !isFinal(p) {
			var attempts forward.Attempts
			attempts.Note(p.Err)
			result, err = at.writer.Append(p.Context, p.Command)
			err = replica.Unavailable(attempts.Outcome(&result, err))
		}
		at.appends[i].Reply.Appended(result, err)
	}
}
