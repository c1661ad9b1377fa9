package natsd

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/nats-io/nats.go"

	"ursula/core/stream"
)

// ErrOptions says that a Node cannot be started with these Options.
var ErrOptions = errors.New("natsd: incomplete options")

// Options of a Node. NodeID, Cluster, Open, Listener and Deliver are required.
type Options struct {
	// NodeID is this node's among the ids that SetPeers is given; up to 64 bytes.
	NodeID string
	// Cluster is the cluster's id. Nodes of different clusters refuse each other. It
	// is no secret.
	Cluster string

	// Open opens a stream to a peer. It must end with its context.
	Open func(ctx context.Context, peer string) (net.Conn, error)
	// Listener accepts the streams that peers open. The Node closes it.
	Listener net.Listener
	// Edges accepts the streams that edges open. The Node closes it. May be nil.
	Edges net.Listener

	// Relay, if not nil, starts what carries messages in place of the server's routes. The Node
	// then opens no socket. It is for simulations, and does not work with real routes.
	Relay StartRelay

	// Deliver takes the events of other nodes, from one goroutine. It must not
	// wait: what comes meanwhile is dropped in the end. It may keep Data.
	Deliver func(*stream.Event)
	// Lost is told that events may have been lost: a route ended, or Deliver was
	// too slow. It comes from a goroutine of its own, at most once a second. May
	// be nil.
	Lost func()

	// Dropped is told of groups of which events were not sent, because there was no room or no
	// connection. It must not wait. May be nil.
	Dropped func(group uint32)

	MaxData int          // data bytes up to which an event brings its data; default 8 KiB, at most 256 KiB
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
	lostPause  = time.Second // at least, between two calls of Lost
	startLimit = 10 * time.Second
)

func (o Options) withDefaults() (Options, error) {
	if o.NodeID == "" || len(o.NodeID) > maxNodeID || o.Cluster == "" || o.Open == nil || o.Listener == nil || o.Deliver == nil {
		return o, ErrOptions
	}
	o.MaxData = min(cmp.Or(o.MaxData, 8<<10), maxData)
	o.Queue = cmp.Or(o.Queue, 4096)
	o.Inbox = cmp.Or(o.Inbox, defaultInbox)
	if o.Lost == nil {
		o.Lost = func() {}
	}
	if o.Dropped == nil {
		o.Dropped = func(uint32) {}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, nil
}
