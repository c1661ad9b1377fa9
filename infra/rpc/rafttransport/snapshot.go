package rafttransport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/rpc"
	"ursula/core/base/stats"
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
type SnapshotStats struct{ Sent, Received stats.Counter }

// Snapshots returns the counts.
func (t *Transport) Snapshots() SnapshotStats { return stats.Snapshot(&t.counts) }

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
// waits for the answer. Quit ends it.
func (g *Group) sendSnapshot(peer string, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t := g.t
	ctx, cancel := context.WithTimeout(g.active, t.options.Timeout)
	defer cancel()
	raw, err := t.links.Open(ctx, peer, rpc.ServiceSnapshot)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer g.abortOnQuit(raw)()
	s := idleLimited{raw, rpc.StateIdle(t.options.SnapshotIdle, args.Size)}
	request, err := message.Append(binary.LittleEndian.AppendUint32(nil, g.id), args)
	if err != nil {
		return err
	}
	if err := message.WriteRecord(s, request); err != nil {
		return lost(err)
	}
	if _, err := readSnapshotAnswer(s, peer); err != nil {
		return err
	}
	body, err := exchangeContent(s, peer, data, args.Size)
	if err != nil {
		return err
	}
	t.counts.Sent.Add(1)
	return message.Decode(body, []byte(peer), resp)
}

// exchangeContent sends a snapshot's content, and returns the answer. It reads meanwhile, because a
// write does not notice that the follower has closed the stream or failed. The caller closes the
// stream.
func exchangeContent(s idleLimited, peer string, data io.Reader, size int64) ([]byte, error) {
	_ = s.SetReadDeadline(time.Time{})
	var body []byte
	answered := make(chan error, 1)
	go func() {
		var err error
		body, err = readSnapshotAnswer(s.Conn, peer)
		answered <- err
		if err != nil {
			_ = s.Close()
		}
	}()
	if err := sendContent(s, data, size); err != nil && !errors.Is(err, net.ErrClosed) {
		return nil, fmt.Errorf("send snapshot: %w", err)
	}
	_ = s.SetReadDeadline(time.Now().Add(s.idle))
	err := <-answered
	return body, err
}

// abortOnQuit makes Quit end the transfer on a stream. Raft's shutdown waits for a transfer, which
// may take minutes.
func (g *Group) abortOnQuit(s net.Conn) (stop func() bool) {
	return context.AfterFunc(g.active, func() { _ = s.Close() })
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

// receiveSnapshot lets Raft's main loop read the content from the stream. That loop casts no vote
// meanwhile, so the sender may pause only for the usual time, whatever the size.
func (t *Transport) receiveSnapshot(s idleLimited) {
	defer s.Close()
	g, request, err := t.readSnapshotRequest(s, s.RemoteAddr().String())
	if err != nil {
		_ = message.WriteRecord(s, append([]byte{snapshotFailed}, err.Error()...))
		return
	}
	defer g.abortOnQuit(s)()
	buggify.Delay("rafttransport: between receiving a snapshot request and passing it to Raft")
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
		t.answerSnapshot(s, g.checked(r))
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

// heldIsSuccess reports success for a snapshot that was skipped because the replica already has all
// of its entries.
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
		t.counts.Received.Add(1)
	}
	if err == nil && r.Response != nil {
		b, err = message.Append(b, r.Response)
	}
	if err != nil {
		b = append([]byte{snapshotFailed}, err.Error()...)
	}
	_ = message.WriteRecord(w, b) // a peer that is gone does not wait for it
}

// contentRecord is how much of a snapshot has a checksum of its own.
const contentRecord = 128 << 10

// sendContent copies exactly n bytes, in records with checksums.
func sendContent(w io.Writer, r io.Reader, n int64) error {
	record := make([]byte, min(n, contentRecord))
	for n > 0 {
		record = record[:min(n, contentRecord)]
		if _, err := io.ReadFull(r, record); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		if err := message.WriteRecord(w, record); err != nil {
			return err
		}
		n -= int64(len(record))
	}
	return nil
}

// content reads what sendContent wrote. It returns only verified bytes, because the follower stores
// them under a new checksum.
type content struct {
	from   io.Reader
	left   int64 // bytes still to come
	record []byte
	err    error // what ended the reading, io.EOF included
}

// Read implements io.Reader. After an error all further reads return the same one.
func (c *content) Read(b []byte) (int, error) {
	if len(c.record) == 0 && c.err == nil {
		c.err = c.next()
	}
	if c.err != nil {
		return 0, c.err
	}
	n := copy(b, c.record)
	c.record = c.record[n:]
	return n, nil
}

func (c *content) next() (err error) {
	if c.left == 0 {
		return io.EOF
	}
	c.record, err = message.ReadRecord(c.from)
	if err != nil {
		return lost(err)
	}
	n := int64(len(c.record))
	c.left -= n
	if n == 0 || c.left < 0 {
		c.record = nil
		return fmt.Errorf("%w: record of %d bytes", wire.ErrMalformed, n)
	}
	return nil
}
