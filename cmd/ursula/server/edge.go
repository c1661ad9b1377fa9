package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"ursula/core/base/rpc"

	"ursula/cmd/ursula/config"
	"ursula/control/membership"
	"ursula/core/httpapi/problem"
	"ursula/core/node"
	"ursula/edge/archive"
	"ursula/edge/reads"
	"ursula/edge/view"
	"ursula/infra/natsd"
	"ursula/infra/rpc/objecthttp"
	"ursula/infra/rpc/transport"
)

// edge is what an edge has beside a node without replicas: links to the members of the cluster, and
// what it knows of them.
type edge struct {
	id      string
	links   *transport.Transport
	view    *view.View
	objects *objecthttp.Client // those on the members' disks
	bus     *natsd.Edge        // nil until the cluster is found
	reads   *reads.Reader      // the same
	archive archive.Options    // of the store that all nodes share; zero without one
	log     *slog.Logger

	ctx     context.Context // of what runs
	stop    context.CancelFunc
	running sync.WaitGroup
}

func (e *edge) run(loop func(context.Context)) { e.running.Go(func() { loop(e.ctx) }) }

// edgePiece is how much of a page an edge has in memory at a time, for each reader. It is twice as much as at nodes: most
// bytes come from copies of cold objects there, and fewer pieces take a tenth less CPU.
const edgePiece = 256 << 10

// openEdge finds the cluster and opens a node that has no data. It takes as long as the cluster
// needs to answer.
func (s *Server) openEdge(ctx context.Context) (err error) {
	if s.edge, err = newEdge(s.env, &s.config, s.origin, s.log); err != nil {
		return err
	}
	s.starting.at("looking for a node of the cluster at " + s.config.Nodes)
	if err := s.edge.view.Find(ctx); err != nil {
		return err
	}
	s.edge.run(s.edge.view.Run)
	s.config.Hot.Bytes = 2 * s.config.Limits.InflightBytes // nothing but requests under way takes of it
	options := s.nodeOptions()
	options.NodeID, options.Groups, options.CheckpointEvery = s.edge.id, s.edge.view.List().Groups, 0
	options.Objects, options.PieceBytes = s.openEdgeObjects, edgePiece
	options.Cluster = &node.Cluster{
		Calls: s.edge.links, Peers: s.edge.view.IDs, Replicas: s.edge.view.Replicas,
		Level: func() uint64 { return s.edge.view.List().CommonLevel() }, Metadata: metadataFrom(s.edge.links),
		Buckets: s.edge.buckets(),
	}
	if s.node, err = node.OpenEdge(options); err != nil {
		return err
	}
	s.edge.run(s.node.FollowSlots)
	s.edge.run(s.node.FollowSettings)
	s.edge.reads = s.edge.newReads(s.node)
	s.edge.run(s.edge.openArchive)
	if err := s.watchForSuccessor(); err != nil {
		return err
	}
	return s.openTails(s.edge.openBus(s.hub, s.node, s.tuneEdge))
}

func newEdge(env Environment, c *config.Config, origin membership.Origin, log *slog.Logger) (*edge, error) {
	e := &edge{id: c.Cluster.NodeID, log: log}
	e.ctx, e.stop = context.WithCancel(context.Background())
	e.view = view.New(view.Options{Nodes: edgeNodes{e}, Addresses: c.NodeAddresses(), Origin: origin, Log: log})
	links, err := transport.New(transport.Options{
		Identity: e.identity, Dial: env.Dial, Admit: e.admit, TLS: tlsFiles(c.Cluster.TLS), Logger: log,
	})
	if err != nil {
		return nil, fmt.Errorf("connect to the cluster: %w", err)
	}
	e.links = links
	e.objects = objecthttp.NewClient(objecthttp.ClientOptions{Dial: e.open(rpc.ServiceReads)})
	return e, nil
}

// open returns a function that opens streams to a service of a node.
func (e *edge) open(service rpc.Service) func(ctx context.Context, node string) (net.Conn, error) {
	return func(ctx context.Context, node string) (net.Conn, error) { return e.links.Open(ctx, node, service) }
}

// identity is what the edge says of itself on connections.
func (e *edge) identity() transport.Identity {
	return transport.Identity{Cluster: e.view.List().Cluster, Node: e.id}
}

// admit judges a node that has answered.
func (e *edge) admit(peer transport.Identity, _ transport.Class) error {
	err := membership.Admit(e.view.List(), membership.Identity(e.identity()), membership.Identity(peer))
	if errors.Is(err, membership.ErrNewcomer) {
		return nil // it is the edge that does not know its cluster yet
	}
	return err
}

// unready says why the edge can do nothing for clients, "" if it can.
func (e *edge) unready() string {
	if e.reachable() == "" {
		return "no node of the cluster can be reached"
	}
	return ""
}

// reachable returns the id of a node that is connected, "" if none is.
func (e *edge) reachable() string {
	for _, p := range e.links.Peers() {
		if isCallable(p) {
			return p.ID
		}
	}
	return ""
}

func (e *edge) close() error {
	e.stop()
	e.running.Wait()
	if e.bus != nil {
		e.bus.Close()
	}
	e.objects.Close()
	return e.links.Close()
}

// edgeNodes are the members as the view of an edge sees them.
type edgeNodes struct{ edge *edge }

var _ view.Nodes = edgeNodes{}

// Find implements view.Nodes.
func (n edgeNodes) Find(ctx context.Context, address string) (string, error) {
	who, err := n.edge.links.Probe(ctx, address)
	return who.Node, err
}

// Hello implements view.Nodes.
func (n edgeNodes) Hello(ctx context.Context, id string, known uint64) (membership.Hello, error) {
	return askHello(ctx, n.edge.links, id, membership.Hello{Node: n.edge.id, Known: known})
}

// askHello exchanges hellos with a node.
func askHello(ctx context.Context, links *transport.Transport, id string, own membership.Hello) (membership.Hello, error) {
	hello, err := own.Encode()
	if err != nil {
		return membership.Hello{}, err
	}
	answer, err := links.Call(ctx, id, rpc.Hello, hello)
	if err != nil {
		return membership.Hello{}, err
	}
	return membership.DecodeHello(answer)
}

// Reach implements view.Nodes.
func (n edgeNodes) Reach(addresses map[string]string) { n.edge.links.SetPeers(addresses) }

// refuseAtEdge answers requests of the admin API.
func refuseAtEdge(w http.ResponseWriter, _ *http.Request) {
	problem.Write(w, problem.Problem{Status: http.StatusNotFound, Code: "edge", Detail: "this is an edge: ask the admin port of a node"})
}
