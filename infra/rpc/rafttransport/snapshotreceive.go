package rafttransport

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport/wire"
)

// acceptSnapshots receives snapshots until the transport is closed.
func (t *Transport) acceptSnapshots() {
	for {
		s, err := t.snapshots.Accept()
		if err != nil {
			return
		}
		t.done.Go(func() { t.receiveSnapshot(idleLimited{s, t.options.SnapshotIdle}) })
	}
}

// receiveSnapshot lets Raft's main loop read the content from the stream.
func (t *Transport) receiveSnapshot(s idleLimited) {
	defer s.Close()
	g, request, err := t.readSnapshotRequest(s, s.RemoteAddr().String())
	if err != nil {
		_ = message.WriteRecord(s, append([]byte{snapshotFailed}, err.Error()...))
		return
	}
	answered := make(chan raft.RPCResponse, 1)
	content := &content{from: s, left: request.Size}
	if !g.Inject(raft.RPC{Command: request, Reader: content, RespChan: answered}) {
		_ = message.WriteRecord(s, []byte{snapshotBusy})
		return
	}
	if err := message.WriteRecord(s, []byte{snapshotOK}); err != nil {
		_ = s.Close() // Raft reads an error instead of the content
	}
	select {
	case r := <-answered:
		t.answerSnapshot(s, r)
		_, _ = io.Copy(io.Discard, s) // the leader reads the answer after it has sent all
	case <-g.done:
	}
}

func (t *Transport) readSnapshotRequest(r io.Reader, from string) (*Group, *raft.InstallSnapshotRequest, error) {
	b, err := message.ReadRecord(r)
	if err != nil {
		return nil, nil, err
	}
	if len(b) < 4 {
		return nil, nil, wire.ErrMalformed
	}
	g := t.lookup(binary.LittleEndian.Uint32(b))
	if g == nil {
		return nil, nil, errNoGroup
	}
	request := new(raft.InstallSnapshotRequest)
	return g, request, message.Decode(b[4:], []byte(from), request)
}

// heldIsSuccess turns the error of a snapshot that was not installed, because the replica holds
// all that is in it, into a success.
func heldIsSuccess(r raft.RPCResponse) raft.RPCResponse {
	var held interface{ Held() bool }
	response, ok := r.Response.(*raft.InstallSnapshotResponse)
	if !ok || !errors.As(r.Error, &held) || !held.Held() {
		return r
	}
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{
		RPCHeader: response.RPCHeader, Term: response.Term, Success: true,
	}}
}

func (t *Transport) answerSnapshot(w io.Writer, r raft.RPCResponse) {
	r = heldIsSuccess(r)
	b, err := []byte{snapshotOK}, r.Error
	if err == nil {
		t.counts.received.Add(1)
	}
	if err == nil && r.Response != nil {
		b, err = message.Append(b, r.Response)
	}
	if err != nil {
		b = append([]byte{snapshotFailed}, err.Error()...)
	}
	_ = message.WriteRecord(w, b) // a peer that is gone does not wait for it
}
