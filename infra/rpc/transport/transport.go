// Package transport carries requests, notices and streams between nodes, which have ids. It
// does not know what they mean, who is a member, or who leads.
//
// Two nodes have a connection for each Class in each direction. The side that dialed sends
// requests, and the other side answers on the same connection. The path of a call:
//
//	Call ── Expect: an id ──> outbox ── flush: one write for all that wait ──> TLS, TCP ──.
//	                                                                                     |
//	.── Answered <── pending: who waits for the id <── read <── TCP ── outbox <──.       |
//	|                                                                            |       |
//	'─> Call returns                 a handler for the method <── callServer <── read <──'
//
// Package infra/rpc/rafttransport sends requests of its own the same way, on connections of
// ClassLog: Conn.Expect and Conn.Send on one side, HandleRaw on the other. Open and Service
// give streams, on a connection of ClassBulk.
//
// Invariants:
//   - An answer goes to the waiter for its id on its connection, or to nobody. A request that
//     was cancelled, timed out, or was sent on an earlier connection gets no answer.
//   - The goroutine that reads a connection never blocks. It refuses with Busy what it cannot
//     hand over at once.
//   - The write queue is bounded, and so is each channel's part of it.
//   - Calls for clients (rpc.Method.ForClients) cannot use up the capacity of other methods.
//   - Ordered messages of a channel arrive in the order in which they were sent.
//   - Only messages that allow it enter the compression history, so the content of other messages
//     affects no size.
//   - A connection on which nothing arrives for Options.DeadAfter ends.
//
// See DESIGN.md for the rationale, and package wire for the encoding.
package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/wire"
)

// PeerIdentity names a node: the id of its cluster, "" until it is part of one, its own id, and
// the id of its data directory.
type PeerIdentity = wire.PeerIdentity

// Class is what a connection is for.
type Class uint8

// Classes of connections.
const (
	ClassLog  Class = 1 // Conn and HandleRaw
	ClassCall Class = 2 // Call and Notify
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
	Identity func() PeerIdentity
	// Listener is closed by Close. nil means that no node can connect to this one.
	Listener net.Listener
	// Dial opens a connection to an address given to SetPeers. The default is TCP from the
	// listener's own IP, so that peers see who dials.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Admit decides whether a node may connect. Both ends of a connection call it about the
	// other one, before the first message. The text of its error reaches the side that
	// dialed. Nodes of different clusters never connect. It is called concurrently.
	Admit func(peer PeerIdentity, class Class) error
	// Edges is what edges may ask of this node. By default it refuses them.
	Edges EdgeRights
	// TLS secures all connections. nil means no TLS.
	TLS    *nodetls.Files
	Logger *slog.Logger // slog.Default() when nil

	// DeadAfter is how long a connection may be silent, and how long a handshake may take.
	// The default is 3 s.
	DeadAfter time.Duration
	// CallBytes bounds the calls above 64 KiB that are arriving or being answered, of all peers
	// together. Others are refused with ErrBusy. A single call may be larger. The calls for clients
	// and the cluster's own are counted separately. The default is no limit.
	CallBytes int64
	// Secret reports whether the payload of a call may contain keys or credentials, although its
	// method is rpc.Method.Compressed. Such a call is not compressed. By default none is secret.
	Secret func(m rpc.Method, payload []byte) bool
	// Uncompressed turns compression off for all connections of this process, in both directions.
	Uncompressed bool
	// HistoryBytes bounds the memory for long histories of compression, of all peers together. Each
	// connection or stream that has them takes wire.LongHistoryBytes, and the others have short
	// ones. By default all do.
	HistoryBytes int64
	// ShortOfCPU suspends the compression of what this process sends while it returns true. It must
	// not block, and may be nil.
	ShortOfCPU func() bool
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

// Errors of requests.
var (
	// ErrUnreachable: the request was certainly not carried out, and will not be.
	ErrUnreachable = rpc.ErrUnreachable
	// ErrBusy is wrapped together with ErrUnreachable if the peer, or the connection to it, is
	// overloaded.
	ErrBusy = rpc.ErrBusy
	// ErrRefused is wrapped together with ErrUnreachable and the reason if either node does not
	// admit the other.
	ErrRefused = errors.New("connection was refused")
	// ErrLost: the request may have been carried out, or may still be. Its connection broke,
	// or the caller stopped waiting.
	ErrLost = errors.New("no answer")
	// ErrTooLarge is wrapped together with ErrUnreachable if the payload exceeds MaxCall.
	ErrTooLarge = errors.New("message is too large")
	// ErrClosed is wrapped if the transport was closed.
	ErrClosed = errors.New("transport is closed")
)

// RemoteError is the error of a peer's handler.
type RemoteError struct{ Peer, Text string }

// Error implements error.
func (e *RemoteError) Error() string { return fmt.Sprintf("node %s: %s", e.Peer, e.Text) }

func unreachable(cause error) error { return fmt.Errorf("%w: %w", ErrUnreachable, cause) }

func busy(cause error) error { return unreachable(fmt.Errorf("%w: %w", ErrBusy, cause)) }

func lost(cause error) error { return fmt.Errorf("%w: %w", ErrLost, cause) }

func refused(reason string) error { return fmt.Errorf("%w: %s", ErrRefused, reason) }

// Transport is one node's connections to all its peers. Its methods may be called
// concurrently.
type Transport struct {
	options       Options
	certificates  *nodetls.Certificates // nil without TLS
	unidentified  unidentified
	inbound       *inbound
	services      services
	callMemory    callMemory
	longHistories longHistories

	handlers       [256]atomic.Pointer[rpc.Handler]
	inlineHandlers [256]atomic.Pointer[InlineHandler]
	asyncHandlers  [256]atomic.Pointer[AsyncHandler]
	raw            atomic.Pointer[func(*Conn, Message) error]

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	done   sync.WaitGroup // goroutines of the transport

	mu      sync.RWMutex
	closed  bool
	peers   map[string]*peer
	changed chan struct{} // closed at the next change of a connection
}

// New starts to accept connections. It dials none before SetPeers.
func New(o Options) (*Transport, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	t := &Transport{options: o, inbound: newInbound(), peers: map[string]*peer{}, changed: make(chan struct{}), callMemory: newCallMemory(o.CallBytes)}
	t.longHistories = newLongHistories(o.HistoryBytes)
	if o.TLS != nil {
		t.certificates, err = nodetls.Load(*o.TLS, o.Logger)
		if err != nil {
			return nil, err
		}
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if t.options.Listener != nil {
		t.done.Go(t.accept)
	}
	if t.certificates != nil {
		t.done.Go(func() { t.certificates.Watch(t.ctx) })
	}
	return t, nil
}

// tick returns the polling interval of a connection's monitor.
func (t *Transport) tick() time.Duration { return t.options.DeadAfter / ticksToDie }

// Close ends all connections and waits for the goroutines that they started. Handlers
// return when their context ends.
func (t *Transport) Close() error { return t.close(func() {}) }

// close calls last after closing the listener, and before closing the connections.
func (t *Transport) close(last func()) error {
	t.mu.Lock()
	already := t.closed
	t.closed = true
	t.mu.Unlock()
	if already {
		return nil
	}
	t.cancel()
	var err error
	if t.options.Listener != nil {
		err = t.options.Listener.Close()
	}
	last()
	t.SetPeers(nil)
	t.inbound.close()
	t.services.close()
	t.done.Wait()
	return err
}

// accept takes connections until the listener is closed.
func (t *Transport) accept() {
	pause := backoff.Backoff{Schedule: redial()}
	for number := uint64(1); t.ctx.Err() == nil; number++ {
		raw, err := t.options.Listener.Accept()
		if err != nil {
			t.pause(err, pause.Next())
			continue
		}
		pause.Reset()
		unidentified := t.unidentified.add(raw)
		t.done.Go(func() { t.serve(raw, number, unidentified) })
	}
}

func (t *Transport) pause(err error, d time.Duration) {
	if t.ctx.Err() != nil {
		return
	}
	t.options.Logger.Warn("cannot accept connections of nodes", "error", err)
	_ = backoff.Sleep(t.ctx, d)
}

// FirstToExpire returns the certificate whose expiry will make peers refuse this node, or nil
// without TLS.
func (t *Transport) FirstToExpire() *x509.Certificate {
	if t.certificates == nil {
		return nil
	}
	return t.certificates.FirstToExpire()
}

// TLSFilesUnusable reports whether the TLS files have become missing or invalid.
func (t *Transport) TLSFilesUnusable() bool {
	return t.certificates != nil && t.certificates.Unusable()
}
