// Package natsd carries tail events and awareness packets between the nodes of a cluster over an
// embedded NATS server.
//
// A Node consists of a NATS server without a client port, connected by routes to the servers of the
// other nodes, and an in-process client. The client publishes the events of groups that this node
// leads, and subscribes to streams that have local watchers. Routes are proxied through streams
// that the caller opens, so they are encrypted and authenticated like all traffic between nodes.
// The server itself uses only the loopback interface.
//
// Invariants:
//   - an event is a hint, and may be lost, late or repeated. If NATS is down, slow or partitioned,
//     the change is only delayed until a replica or a sync of core/feed delivers it;
//   - Publish, Interest, Uninterest and SetPeers do not block. Queues are bounded, and overflow is
//     dropped and counted;
//   - an event leaves the node only if another process subscribes to its stream;
//   - a delivered event has a valid checksum and a local subscription. A node does not receive its
//     own events;
//   - one route joins two nodes, dialed by the one with the greater id;
//   - other processes on the machine can dial the loopback ports, and get nothing:
//     no event, no route, and no stream to a peer.
//
// An Edge is a client of a node's server, for a process that has none. It receives the same events,
// and can publish only awareness packets.
//
// The package is the only importer of NATS. It does not know Raft, HTTP, or what
// becomes of an event.
package natsd

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"ursula/core/stream"
)

// ErrOptions says that a Node cannot be started with these Options.
var ErrOptions = errors.New("natsd: incomplete options")

// Options of a Node. NodeID, Cluster, Open, Listener and Deliver are required.
type Options struct {
	// NodeID is this node's id, as in SetPeers; up to 64 bytes.
	NodeID string
	// Cluster is the cluster's id. Nodes of different clusters refuse each other. It
	// is no secret.
	Cluster string

	// Open opens a stream to a peer. It must return when its context ends.
	Open func(ctx context.Context, peer string) (net.Conn, error)
	// Listener accepts the streams that peers open. The Node closes it.
	Listener net.Listener
	// Edges accepts the streams that edges open. The Node closes it. May be nil.
	Edges net.Listener
	// Unfit reports whether edges should use another node, because this one may lack routes or
	// delay messages. It must not block. May be nil.
	Unfit func() bool

	// Relay, if not nil, starts what carries messages in place of the server's routes. The Node
	// then opens no socket. It is for simulations, and does not work with real routes.
	Relay StartRelay

	// Deliver is called with the events of other nodes, from one goroutine. It must not block, or
	// events are dropped. It may retain Data.
	Deliver func(*stream.Event)
	// Awareness takes the awareness packets of other processes, in the same way. It is required for
	// the methods of awareness.Bus.
	Awareness func([]byte)

	MaxData int          // largest data that is sent with an event; default 8 KiB, at most 256 KiB
	Queue   int          // events that wait to be published; default 4096
	Inbox   int          // events that wait for Deliver; default 4096
	Logger  *slog.Logger // default: none. NATS's own lines come at debug level, except fatal errors
}

// StartRelay starts a Relay for a server, whose clients may publish if they send token.
type StartRelay func(server nats.InProcessConnProvider, token string) (Relay, error)

// Relay stands in for the routes of a server, which nats-server can only run over TCP.
type Relay interface {
	// Route returns the local end of a new route, to be joined to that of a peer's relay.
	Route() net.Conn
	Close()
}

const (
	defaultInbox = 4096

	maxNodeID  = 64
	maxData    = 256 << 10
	startLimit = 10 * time.Second
)

func (o Options) withDefaults() (Options, error) {
	if o.NodeID == "" || len(o.NodeID) > maxNodeID || o.Cluster == "" || o.Open == nil || o.Listener == nil || o.Deliver == nil {
		return o, ErrOptions
	}
	o.MaxData = min(cmp.Or(o.MaxData, 8<<10), maxData)
	o.Queue = cmp.Or(o.Queue, 4096)
	o.Inbox = cmp.Or(o.Inbox, defaultInbox)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, nil
}

// Node publishes and receives the tail events of one node. All methods may be called concurrently,
// and none waits for a peer.
type Node struct {
	opts    Options
	server  *server.Server
	account *server.Account // tracks the subscriptions of other nodes
	client

	secret  string // password that the server sends to the loopback listeners
	allowed *allowList

	relay Relay // nil with real routes
	proxy *proxy
	edges *edges
	queue chan outgoing

	done    chan struct{}
	closing sync.Once

	peers sync.Mutex // serializes SetPeers
}

// Start starts a node without peers. The error wraps ErrOptions if options are missing. After any
// error the caller still owns the listener.
func Start(opts Options) (*Node, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{
		opts:    opts,
		secret:  newSecret(),
		allowed: newAllowList(),
		queue:   make(chan outgoing, opts.Queue),
		done:    make(chan struct{}),
	}
	n.token, n.deliver, n.onAwareness, n.log = n.secret, opts.Deliver, opts.Awareness, opts.Logger
	if err := n.startServer(n.serverOptions(nil)); err != nil {
		return nil, err
	}
	n.proxy, n.edges = newProxy(n), newEdges(n.server, opts.Unfit)
	n.proxy.accept(opts.Listener)
	if opts.Edges != nil {
		n.work.Go(func() { n.edges.serve(opts.Edges) })
	}
	n.start(opts.Inbox, func(context.Context) (net.Conn, error) { return n.server.InProcessConn() })
	n.work.Go(n.publishQueued)
	return n, nil
}

// SetPeers sets the nodes with which events are exchanged, and closes routes to others. ids may
// include this node. After an error some peers may be unreachable, and the caller should retry.
func (n *Node) SetPeers(ids []string) error {
	n.peers.Lock()
	defer n.peers.Unlock()
	addresses, err := n.proxy.extend(ids)
	err = errors.Join(err, n.reload(addresses))
	n.proxy.retain(ids) // last, so that the server does not dial removed peers again
	return err
}

// Close stops the node and waits for its goroutines. Later calls of Publish, Interest and
// Uninterest do nothing.
func (n *Node) Close() {
	n.closing.Do(func() {
		n.opts.Listener.Close()
		if n.opts.Edges != nil {
			n.opts.Edges.Close()
		}
		n.edges.close()
		n.proxy.close()
		if n.relay != nil {
			n.relay.Close()
		}
		close(n.done)
		n.close()
		n.server.Shutdown()
		n.server.WaitForShutdown()
	})
}
