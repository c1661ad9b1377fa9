package transporttest

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"ursula/core/base/socket/sockettest"
	"ursula/infra/rpc/transport"
)

// Network is an in-memory network for synctest bubbles.
type Network struct {
	mu        sync.Mutex
	listeners map[string]pipeListener
	frozen    chan struct{} // closed while traffic flows
}

// NewNetwork returns a network without nodes.
func NewNetwork() *Network {
	n := &Network{listeners: map[string]pipeListener{}, frozen: make(chan struct{})}
	close(n.frozen)
	return n
}

// Node starts a node whose address is its id. It refuses ClassBulk, because yamux pools timers
// globally, and timers must not cross bubbles.
func (n *Network) Node(t testing.TB, id string, changes ...Option) *Node {
	t.Helper()
	piped := Start(t, id, n.Listen(id), append(changes, func(o *transport.Options) {
		o.Dial = n.Dial
		admit := o.Admit
		o.Admit = func(peer transport.PeerIdentity, class transport.Class) error {
			if class == transport.ClassBulk {
				return errNobody
			}
			return admit(peer, class)
		}
	})...)
	piped.bulk = false
	return piped
}

// Listen returns the listener of an address.
func (n *Network) Listen(address string) net.Listener {
	l := pipeListener{sockettest.Listen(), address, n}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = l
	return l
}

var errNobody = errors.New("nobody listens")

// Dial connects to the listener of an address.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	l, ok := n.listeners[address]
	n.mu.Unlock()
	if !ok {
		return nil, errNobody
	}
	c, err := l.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &freezable{c, n}, nil
}

// Freeze stops all traffic without closing anything, as a cut cable does.
func (n *Network) Freeze() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen = make(chan struct{})
}

// Thaw lets traffic flow again.
func (n *Network) Thaw() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.frozen)
}

func (n *Network) flows() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.frozen
}

// freezable loses what is written while the network is frozen.
type freezable struct {
	net.Conn
	n *Network
}

// Write implements net.Conn.
func (f *freezable) Write(b []byte) (int, error) {
	select {
	case <-f.n.flows():
		return f.Conn.Write(b)
	default:
		return len(b), nil
	}
}

// pipeListener listens at an address of the network.
type pipeListener struct {
	*sockettest.Pipes
	address string
	n       *Network
}

// Accept implements net.Listener.
func (l pipeListener) Accept() (net.Conn, error) {
	c, err := l.Pipes.Accept()
	if err != nil {
		return nil, err
	}
	return &freezable{c, l.n}, nil
}

// Addr implements net.Listener.
func (l pipeListener) Addr() net.Addr { return transport.Addr(l.address) }
