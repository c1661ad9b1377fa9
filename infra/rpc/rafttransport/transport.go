package rafttransport

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport"
)

// Options configure a Transport. Node is required.
type Options struct {
	// Node is the id of this node.
	Node string
	// Timeout bounds each request but for snapshots. The default is 5 s.
	Timeout time.Duration
	// SnapshotIdle is how long a snapshot may make no progress. The default is 30 s.
	SnapshotIdle time.Duration
}

// Transport carries the messages of all Raft groups of a node.
type Transport struct {
	links        *transport.Transport
	options      Options
	acknowledged acknowledged
	counts       snapshotCounts
	snapshots    net.Listener
	done         sync.WaitGroup // goroutines of the transport

	mu     sync.RWMutex
	closed bool
	groups map[uint32]*Group

	heartbeats heartbeats
}

// New returns a transport on links, of which it takes ClassLog and the snapshot service.
func New(links *transport.Transport, o Options) *Transport {
	if o.Timeout == 0 {
		o.Timeout = 5 * time.Second
	}
	if o.SnapshotIdle == 0 {
		o.SnapshotIdle = 30 * time.Second
	}
	t := &Transport{
		links: links, options: o, snapshots: links.Service(rpc.ServiceSnapshot), groups: map[uint32]*Group{},
		acknowledged: acknowledged{newest: map[logOf]position{}},
		heartbeats:   heartbeats{collecting: map[*transport.Conn]*round{}},
	}
	t.done.Go(t.acceptSnapshots)
	links.HandleRaw(t.receive)
	return t
}

// Close closes all groups. Close the links before.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	groups := t.groups
	t.groups = nil
	t.mu.Unlock()
	for _, g := range groups {
		_ = g.Close()
	}
	err := t.snapshots.Close()
	t.done.Wait()
	return err
}

func (t *Transport) lookup(id uint32) *Group {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.groups[id]
}

var (
	errNoGroup    = errors.New("the node does not have the group")
	errNotAwaited = errors.New("the request is outdated")
)

func unreachable(cause error) error { return fmt.Errorf("%w: %w", transport.ErrUnreachable, cause) }

func lost(cause error) error { return fmt.Errorf("%w: %w", transport.ErrLost, cause) }
