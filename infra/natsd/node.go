package natsd

import (
	"errors"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"ursula/core/stream"
)

// Node is one process's part in carrying tail events. All methods may be called
// concurrently, and none waits for a peer.
type Node struct {
	opts    Options
	server  *server.Server
	account *server.Account // knows what other nodes want
	client

	secret  string // that the server sends to the loopback listeners
	allowed *allowList

	relay     Relay // nil with real routes
	proxy     *proxy
	edges     *edges
	queue     *queue
	deletions *deletions

	stop  chan struct{}
	work  sync.WaitGroup
	close sync.Once

	peers sync.Mutex // one change of the peers at a time
}

// Start starts a node without peers. It returns an error that wraps ErrOptions
// when options are missing; then, and with any other error, the listener is
// still the caller's.
func Start(opts Options) (*Node, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{
		opts:    opts,
		secret:  newSecret(),
		allowed: newAllowList(),
		queue:   newQueue(opts.Queue),
		stop:    make(chan struct{}),
	}
	n.prepare(opts.Inbox, opts.Deliver, opts.Lost, opts.Logger)
	if err := n.startServer(n.serverOptions(nil)); err != nil {
		return nil, err
	}
	if err := n.connect(n.server, nats.Token(n.secret)); err != nil {
		n.server.Shutdown()
		return nil, err
	}
	n.proxy, n.edges, n.deletions = newProxy(n), newEdges(n.server), newDeletions(n)
	n.run()
	return n, nil
}

func (n *Node) run() {
	n.proxy.accept(n.opts.Listener)
	if n.opts.Edges != nil {
		n.work.Go(func() { n.edges.serve(n.opts.Edges) })
	}
	n.work.Go(func() { n.deletions.send(n.stop) })
	n.work.Go(func() { n.interests.run(n.stop) })
	n.work.Go(func() { n.lost.run(n.stop) })
	n.work.Go(n.publishQueued)
	n.work.Go(func() { n.receive(n.stop) })
}

// SetPeers makes ids the nodes that events go to and come from; this node's own
// may be among them. Routes to others end. With an error some peers may not be
// reached, and the call is to be repeated.
func (n *Node) SetPeers(ids []string) error {
	n.peers.Lock()
	defer n.peers.Unlock()
	addresses, err := n.proxy.extend(ids)
	err = errors.Join(err, n.reload(addresses))
	n.proxy.retain(ids) // last, so that the server does not dial removed peers again
	return err
}

// Interest asks the other nodes for the stream's events.
func (n *Node) Interest(name stream.Name) { n.interests.set(name, true) }

// Uninterest ends that, a little later.
func (n *Node) Uninterest(name stream.Name) { n.interests.set(name, false) }

// Connected reports whether all peers' servers can be reached. A node without
// peers is connected.
func (n *Node) Connected() bool {
	if n.relay != nil {
		return n.conn.IsConnected() && n.proxy.reachesAll()
	}
	return n.conn.IsConnected() && n.server.NumRemotes() >= n.proxy.count()
}

// Reaches reports whether there is a route to a peer. When it ends, Options.Lost is called.
func (n *Node) Reaches(peer string) bool { return n.proxy.reaches(peer) }

// Close ends the node's part and returns when nothing of it runs any more.
// Publish, Interest and Uninterest may still be called, and do nothing.
func (n *Node) Close() {
	n.close.Do(func() {
		n.opts.Listener.Close()
		if n.opts.Edges != nil {
			n.opts.Edges.Close()
		}
		n.edges.close()
		n.proxy.close()
		if n.relay != nil {
			n.relay.Close()
		}
		n.conn.Close()
		n.server.Shutdown()
		n.server.WaitForShutdown()
		close(n.stop)
	})
	n.work.Wait()
}
