package rafttransport

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// First byte of a record that answers on a snapshot's stream.
const (
	snapshotOK     = 0
	snapshotFailed = 1
	snapshotBusy   = 2
)

// SnapshotStats count the snapshots that were transferred since New.
type SnapshotStats struct{ Sent, Received uint64 }

type snapshotCounts struct{ sent, received atomic.Uint64 }

// Snapshots returns the counts.
func (t *Transport) Snapshots() SnapshotStats {
	return SnapshotStats{Sent: t.counts.sent.Load(), Received: t.counts.received.Load()}
}

// idleLimited is a stream that fails if it makes no progress for a time.
type idleLimited struct {
	net.Conn
	idle time.Duration
}

// Read implements io.Reader.
func (c idleLimited) Read(b []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.idle))
	return c.Conn.Read(b)
}

// Write implements io.Writer.
func (c idleLimited) Write(b []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(c.idle))
	return c.Conn.Write(b)
}

// sendSnapshot sends the request, waits until the follower is ready, sends the content, and
// waits for the answer.
func (t *Transport) sendSnapshot(peer string, group uint32, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	ctx, cancel := context.WithTimeout(context.Background(), t.options.Timeout)
	defer cancel()
	raw, err := t.links.Open(ctx, peer, rpc.ServiceSnapshot)
	if err != nil {
		return err
	}
	defer raw.Close()
	s := idleLimited{raw, t.options.SnapshotIdle}
	request, err := message.Append(binary.LittleEndian.AppendUint32(nil, group), args)
	if err != nil {
		return err
	}
	if err := message.WriteRecord(s, request); err != nil {
		return lost(err)
	}
	if _, err := readSnapshotAnswer(s, peer); err != nil {
		return err
	}
	if err := sendContent(s, data, args.Size); err != nil {
		return fmt.Errorf("send snapshot: %w", err)
	}
	body, err := readSnapshotAnswer(s, peer)
	if err != nil {
		return err
	}
	t.counts.sent.Add(1)
	return message.Decode(body, []byte(peer), resp)
}

func readSnapshotAnswer(r io.Reader, peer string) ([]byte, error) {
	b, err := message.ReadRecord(r)
	if err == nil && len(b) == 0 {
		err = wire.ErrMalformed
	}
	if err != nil {
		return nil, lost(err)
	}
	switch b[0] {
	case snapshotOK:
		return b[1:], nil
	case snapshotBusy:
		return nil, unreachable(fmt.Errorf("node %s: %w", peer, transport.ErrBusy))
	}
	return nil, &transport.RemoteError{Peer: peer, Text: string(b[1:])}
}
