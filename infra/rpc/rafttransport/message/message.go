package message

import (
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/transport/wire"
)

// Kinds of requests. Their frames have the Raft group as their channel, that of Heartbeats
// has none.
const (
	KindAppendEntries = wire.FirstRaw + iota
	KindHeartbeats
	KindVote
	KindPreVote
	KindTimeoutNow
)

// fields are those of one message of the node from.
type fields struct {
	wire.Fields
	from []byte
}

// Append appends a message to b: a pointer to a request or response struct of Raft, to
// Heartbeats, or to Confirmations.
func Append(b []byte, message any) ([]byte, error) {
	f := fields{Fields: wire.Fields{B: b}}
	f.message(message)
	return f.B, f.Err
}

// Decode sets the fields of message, a pointer to a struct of the type that Append was
// given, from b. Byte slices in it are parts of b. from is the node id of the sender.
func Decode(b, from []byte, message any) error {
	f := fields{Fields: wire.Fields{B: b, Reading: true}, from: from}
	f.message(message)
	if f.Err != nil {
		return fmt.Errorf("decode %T: %w", message, f.Err)
	}
	return nil
}

func (f *fields) message(message any) {
	switch m := message.(type) {
	case *raft.AppendEntriesRequest:
		f.appendEntries(m)
	case *raft.AppendEntriesResponse:
		f.appended(m)
	case *Heartbeats:
		f.heartbeats(m)
	case *Confirmations:
		f.Bytes((*[]byte)(m))
	case *raft.RequestVoteRequest:
		f.vote(m)
	case *raft.RequestVoteResponse:
		f.voted(m)
	case *raft.RequestPreVoteRequest:
		f.preVote(m)
	case *raft.RequestPreVoteResponse:
		f.preVoted(m)
	case *raft.TimeoutNowRequest:
		f.header(&m.RPCHeader)
	case *raft.TimeoutNowResponse:
		f.header(&m.RPCHeader)
	case *raft.InstallSnapshotRequest:
		f.snapshot(m)
	case *raft.InstallSnapshotResponse:
		f.installed(m)
	default:
		f.Err = fmt.Errorf("no format for %T", message)
	}
}

func (f *fields) header(h *raft.RPCHeader) {
	version := byte(h.ProtocolVersion)
	f.Byte(&version)
	if f.Reading {
		*h = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(version), ID: f.from, Addr: f.from}
	}
}
