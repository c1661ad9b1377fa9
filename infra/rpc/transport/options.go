package transport

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/wire"
)

// Identity names a node: the id of its cluster, "" until it is part of one, its own id, and
// the id of its data directory.
type Identity = wire.Identity

// Class is what a connection is for.
type Class uint8

// Classes of connections.
const (
	ClassLog  Class = 1 // Conn and HandleRaw
	ClassCall Class = 2 // Call and Tell
	ClassBulk Class = 3 // Open
)

// String implements fmt.Stringer.
func (c Class) String() string {
	switch c {
	case ClassLog:
		return "log"
	case ClassCall:
		return "call"
	case ClassBulk:
		return "bulk"
	}
	return "unknown"
}

// Options configure a transport. Identity and Admit are required, and Listener unless the
// process is an edge.
type Options struct {
	// Identity is called for each handshake. The cluster may change once, when the node
	// joins it. The node's id does not change.
	Identity func() Identity
	// Listener is closed by Close. nil means that no node can connect to this one.
	Listener net.Listener
	// Dial opens a connection to an address given to SetPeers. The default is TCP from the
	// listener's own IP, so that peers see who dials.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Admit decides whether a node may connect. Both ends of a connection call it about the
	// other one, before the first message. The text of its error reaches the side that
	// dialed. Nodes of different clusters never connect. It is called concurrently.
	Admit func(peer Identity, class Class) error
	// Edges is what edges may ask of this node. By default it refuses them.
	Edges EdgeRights
	// TLS secures all connections. nil means no TLS.
	TLS    *nodetls.Files
	Logger *slog.Logger // slog.Default() when nil

	// DeadAfter is how long a connection may be silent, and how long a handshake may take.
	// The default is 3 s.
	DeadAfter time.Duration
}

func (o Options) withDefaults() (Options, error) {
	if o.Identity == nil || o.Admit == nil || o.Listener == nil && !IsEdge(o.Identity().Node) {
		return o, errors.New("transport: Identity, Listener and Admit are required")
	}
	if o.Dial == nil {
		o.Dial = dialFrom(o.local())
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	o.DeadAfter = cmp.Or(o.DeadAfter, 3*time.Second)
	return o, nil
}

// local returns the address at which peers reach this node, nil if they cannot.
func (o *Options) local() net.Addr {
	if o.Listener == nil {
		return nil
	}
	return o.Listener.Addr()
}
