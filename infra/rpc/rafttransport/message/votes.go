package message

import "github.com/hashicorp/raft"

func (f *fields) vote(r *raft.RequestVoteRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
	f.Bits(&r.LeadershipTransfer)
}

func (f *fields) voted(r *raft.RequestVoteResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Granted)
	f.Uint(&r.Term)
}

func (f *fields) preVote(r *raft.RequestPreVoteRequest) {
	f.header(&r.RPCHeader)
	f.Uint(&r.Term)
	f.Uint(&r.LastLogIndex)
	f.Uint(&r.LastLogTerm)
}

func (f *fields) preVoted(r *raft.RequestPreVoteResponse) {
	f.header(&r.RPCHeader)
	f.Bits(&r.Granted)
	f.Uint(&r.Term)
}
