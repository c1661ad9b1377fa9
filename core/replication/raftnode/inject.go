package raftnode

import (
	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/replication/group"
)

// rpcInjector passes locally built RPCs to this node's Raft, as if another node had sent them. It
// provides operations for which the library has no API. Each method names the library code that it
// relies on, and TestInjectedRPCs fails when that code changes.
type rpcInjector struct {
	transport     injectableTransport // nil if the group has no other nodes
	self          raft.ServerID
	configuration func() (*raft.Log, error) // see configurationState.configurationToRestore
}

// injectableTransport is a transport that accepts a local RPC as if it had arrived over the
// network. Inject never blocks, and reports whether it has queued the RPC.
type injectableTransport interface{ Inject(raft.RPC) bool }

func newRPCInjector(n *Node) rpcInjector {
	to, _ := n.options.Transport.(injectableTransport)
	return rpcInjector{to, raft.ServerID(n.options.NodeID), n.configuration.configurationToRestore}
}

// inject reports whether the RPC was queued for Raft.
func (f rpcInjector) inject(message any, answer chan raft.RPCResponse) bool {
	if buggify.Fail("raftgroup: the queue has no room for an injected RPC") {
		return false
	}
	return f.transport != nil && f.transport.Inject(raft.RPC{Command: message, RespChan: answer})
}

// heartbeat tells this follower's Raft that the leader has committed its log up to the index
// p.Commit. Otherwise the follower would learn that only with the next entry, or when the leader
// resends its commit index after Timers.Commit.
//
// heartbeat injects an AppendEntries request without entries. As for any such request,
// Raft.appendEntries checks the term, and checks that the local log has an entry of the term p.Term
// at p.Commit. It then commits (see the library's comment "Update the commit index").
func (f rpcInjector) heartbeat(leader string, p group.Position) bool {
	return f.inject(&raft.AppendEntriesRequest{
		RPCHeader: rpcHeader(raft.ServerID(leader), raft.ServerAddress(leader)),
		Term:      p.Term, PrevLogEntry: p.Commit, PrevLogTerm: p.Term, LeaderCommitIndex: p.Commit,
	}, make(chan raft.RPCResponse, 1))
}

// campaign makes this node a candidate at once. It injects a TimeoutNow request, which a leader
// normally sends to transfer its leadership (Raft.timeoutNow). After that request,
// Raft.runCandidate skips the pre-vote.
//
// A normal election would be slower. This node would first wait for its own heartbeat timeout. It
// would then have to wait for another follower's timeout too, because a follower rejects pre-votes
// while it still knows a leader.
//
// The returned channel receives a value once the node is a candidate. The channel is nil if the
// request could not be queued.
func (f rpcInjector) campaign() <-chan raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	if !f.inject(&raft.TimeoutNowRequest{RPCHeader: rpcHeader(f.self, raft.ServerAddress(f.self))}, answer) {
		return nil
	}
	return answer
}

// sentinelIndex is larger than any real log index. An entry with this index marks a request as
// injected by rpcInjector.logEnd, to correct the last index that Raft has cached.
const sentinelIndex = 1<<63 - 1

// logEnd corrects Raft's cached index and term of the last log entry. The parameter end is the real
// last entry. The cached values are wrong after some failed writes on a full disk, and after
// Raft.installSnapshot has replaced the log. Only an AppendEntries request can change them, so
// logEnd injects one.
//
// The request must update the cache without writing to the log. It relies on two steps of
// Raft.appendEntries, and has one entry for each:
//  1. Raft passes entries to the log store once it reaches one beyond the cached last index (see
//     the library's comment "Process any new entries"). So the request starts with an entry at
//     sentinelIndex, which is beyond any real index. That index also tells tailLog to store
//     nothing.
//  2. Raft caches the index and term of the request's last entry ("Update the lastLog"). So the
//     last entry carries end.Index and end.Term.
//
// If Raft has adopted a configuration that is not stored (see guardedLog), the request also has the
// stored configuration entry, twice. Each makes Raft's latest configuration the committed one, and
// becomes the latest itself (Raft.processConfigurationLogEntry).
//
// The answer channel receives a value when Raft has handled the request.
func (f rpcInjector) logEnd(r *raft.Raft, end raft.Log, answer chan raft.RPCResponse) bool {
	configuration, err := f.configuration()
	if err != nil {
		return false
	}
	entries := []*raft.Log{{Index: sentinelIndex, Type: raft.LogNoop}}
	if configuration != nil {
		entries = append(entries, configuration, configuration)
	}
	entries = append(entries, &raft.Log{Index: end.Index, Term: end.Term, Type: raft.LogNoop})
	address, id := r.LeaderWithID()
	if id == f.self { // the request makes this node a follower
		address, id = "", ""
	}
	return f.inject(&raft.AppendEntriesRequest{RPCHeader: rpcHeader(id, address), Term: r.CurrentTerm(), Entries: entries}, answer)
}

func rpcHeader(id raft.ServerID, address raft.ServerAddress) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address)}
}
