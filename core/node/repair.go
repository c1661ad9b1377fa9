package node

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/raftgroup"
)

// Streams opens byte-stream connections between the members of a cluster.
type Streams interface {
	Open(ctx context.Context, peer string, service rpc.Service) (net.Conn, error)
	Service(rpc.Service) net.Listener
}

// stateRequest asks a member for a group's state, with at least the commands up to an index.
type stateRequest struct {
	Group uint32
	From  uint64
}

// stateIdle is how long the transfer of a small state may make no progress (see rpc.StateIdle).
const stateIdle = 30 * time.Second

// stateConn is a connection that transfers a group's state. It fails after a time without progress,
// or when its context ends.
type stateConn struct {
	net.Conn
	idle time.Duration
	stop func() bool
}

func newStateConn(ctx context.Context, c net.Conn) stateConn {
	return stateConn{c, stateIdle, context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)); _ = c.Close() })}
}

// Read implements io.Reader.
func (c stateConn) Read(b []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.idle))
	return c.Conn.Read(b)
}

// Write implements io.Writer.
func (c stateConn) Write(b []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(c.idle))
	return c.Conn.Write(b)
}

// Close implements io.Closer.
func (c stateConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

// repairSources returns the sources from which a replica can rebuild a damaged index.
func (h *Host) repairSources(group uint32) raftgroup.Repair {
	r := raftgroup.Repair{Done: func() {
		h.indexer.repairs.Add(1)
		h.indexer.cache.Wake()
		h.notifier.expiry.wake()
	}}
	if c := h.o.Cluster; c != nil && c.Streams != nil {
		r.Peer = func(ctx context.Context, node string, from uint64) (io.ReadCloser, error) {
			opening, cancel := context.WithTimeout(ctx, stateIdle)
			defer cancel()
			raw, err := c.Streams.Open(opening, node, rpc.ServiceState)
			if err != nil {
				return nil, err
			}
			conn := newStateConn(ctx, raw)
			// If the write fails, the read fails too.
			_ = binary.Write(conn, binary.LittleEndian, stateRequest{group, from})
			return conn, nil
		}
	}
	if h.store.roots != nil {
		r.Checkpoint = func(ctx context.Context, add func([]byte) error) error { return h.readCheckpoint(ctx, group, add) }
	}
	return r
}

// Unverified is an object store that refuses reads until it is known to be the node's own. That
// check needs the groups, so a repair cannot wait for it. It does not have to: it verifies what it
// reads.
type Unverified interface {
	Unverified() objstore.Store
}

// readCheckpoint passes the entries of a group's checkpoint to add. A standalone node has no other
// source, and waits for the store.
func (h *Host) readCheckpoint(ctx context.Context, group uint32, add func([]byte) error) error {
	objects := objstore.Store(h.store.roots)
	if guarded, ok := objects.(Unverified); ok {
		objects = guarded.Unverified()
	}
	for pauses := new(backoff.Backoff); ; {
		root, err := manifest.ReadRoot(ctx, h.store.roots, group)
		if err == nil {
			err = manifest.Each(ctx, objects, root, func(_ string, entry []byte) error { return add(entry) })
		}
		if h.o.Cluster != nil || !errors.Is(err, objstore.ErrUnavailable) || backoff.Sleep(ctx, pauses.Next()) != nil {
			return err
		}
	}
}

// serveStates answers the members that repair their index, until ctx ends.
func (h *Host) serveStates(ctx context.Context) {
	listener := h.o.Cluster.Streams.Service(rpc.ServiceState)
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		raw, err := listener.Accept()
		if err != nil {
			return
		}
		serving.Go(func() {
			conn := newStateConn(ctx, raw)
			defer conn.Close()
			var request stateRequest
			if binary.Read(conn, binary.LittleEndian, &request) != nil {
				return
			}
			if engine := h.Replica(request.Group); engine != nil {
				conn.idle = rpc.StateIdle(stateIdle, engine.Replica().IndexBytes())
				if err := engine.WriteState(ctx, request.From, conn); err != nil {
					h.o.Logger.Warn("cannot send a group's state to a node that repairs its index", "group", request.Group, "error", err)
				}
			}
		})
	}
}
