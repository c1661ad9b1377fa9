package raftgroup

import (
	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
)

// rpcInjector hands this node's Raft messages that nobody sent, in the form in which another
// node would send them. It is for what the library has no call for. Each method names the
// lines of the library that it relies on; TestInjectedRPCs fails when they change.
type rpcInjector struct{ transport injectableTransport } // nil where there are no other nodes

// injectableTransport takes a message as if it had come over the network, without waiting.
type injectableTransport interface{ Inject(raft.RPC) bool }

func newRPCInjector(t Transport) rpcInjector {
	to, _ := t.(injectableTransport)
	return rpcInjector{to}
}

// inject reports whether Raft will see the message.
func (f rpcInjector) inject(message any, answer chan raft.RPCResponse) bool {
	return f.transport != nil && f.transport.Inject(raft.RPC{Command: message, RespChan: answer})
}

// heartbeat says that a leader has committed up to p. Raft.appendEntries checks the term
// and the entry at p as ever, and then commits ("Update the commit index"). Without it a
// follower learns of the last commit with the next entry, or after the commit timeout.
func (f rpcInjector) heartbeat(leader string, p group.Position) bool {
	return f.inject(&raft.AppendEntriesRequest{
		RPCHeader: rpcHeader(raft.ServerID(leader), raft.ServerAddress(leader)),
		Term:      p.Term, PrevLogEntry: p.Commit, PrevLogTerm: p.Term, LeaderCommitIndex: p.Commit,
	}, make(chan raft.RPCResponse, 1))
}

// campaign makes this node a candidate at once. Raft.timeoutNow is how a leader hands its
// place over, and Raft.runCandidate then asks for no pre-vote. Without it a node waits for
// its own timer, and for that of another follower. The channel gets a value when the node is
// a candidate; it is nil if the message was dropped.
func (f rpcInjector) campaign(self string) <-chan raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	if !f.inject(&raft.TimeoutNowRequest{RPCHeader: rpcHeader(raft.ServerID(self), raft.ServerAddress(self))}, answer) {
		return nil
	}
	return answer
}

// sentinelIndex is the index of an entry that is none: it lies behind any log.
const sentinelIndex = 1<<63 - 1

// logEnd says where the log ends on disk when Raft has it wrong: after a full disk, and also
// after Raft.installSnapshot, which leaves the end of a replaced log as it was. Nothing else
// than such a message corrects it. Raft.appendEntries stores entries behind its log ("Process
// any new entries"), and takes the last of them for the end ("Update the lastLog"). The log
// store stores nothing of an entry that is beyond. answer gets a value when Raft has seen the
// message.
func (f rpcInjector) logEnd(r *raft.Raft, end raft.Log, answer chan raft.RPCResponse) bool {
	address, id := r.LeaderWithID()
	return f.inject(&raft.AppendEntriesRequest{
		RPCHeader: rpcHeader(id, address), Term: r.CurrentTerm(),
		Entries: []*raft.Log{{Index: sentinelIndex, Type: raft.LogNoop}, {Index: end.Index, Term: end.Term, Type: raft.LogNoop}},
	}, answer)
}

func rpcHeader(id raft.ServerID, address raft.ServerAddress) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address)}
}
