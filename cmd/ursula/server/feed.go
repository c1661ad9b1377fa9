package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"ursula/control/compat"
	"ursula/control/membership"
	"ursula/core/base/rpc"
	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/infra/natsd"
	"ursula/infra/rpc/transport"
)

// startMemberFeed connects a member's change feed to the other nodes and to edges.
func (s *Server) startMemberFeed() error {
	m, self := s.cluster, s.config.Cluster.NodeID
	options := natsd.Options{
		NodeID: self, Cluster: m.directory.Identity().Cluster, Open: m.Links.Dialer(rpc.ServiceTails), Relay: s.env.Relay,
		Listener: m.Links.Service(rpc.ServiceTails), Edges: m.Links.Service(rpc.ServiceEvents), Deliver: s.feed.Hint, Logger: s.log,
	}
	if s.tuneBus != nil {
		s.tuneBus(&options)
	}
	bus, err := natsd.Start(options)
	if err != nil {
		return fmt.Errorf("start NATS: %w", err)
	}
	m.bus.Store(bus)
	m.setBusPeers(m.Members.List())

	node := feed.Node{ID: self, Replicas: s.feedReplicas, Send: func(e *stream.Event) { bus.Publish(0, 0, []stream.Event{*e}) }}
	serve := s.feed.Serve(node)
	m.Links.Handle(rpc.Sync, serve)
	m.Go((&compat.FeedServer{Feed: s.feed, Node: node, Peers: m.Links.PeerIDs, Calls: m.Links, Mux: m.Links, Bus: bus}).Run)

	remote := compat.NodeSync(syncOver(m.Links), s.feed, m.Links, m.Links)
	m.Go(s.runFeed(bus, func() []string { return append(m.Links.PeerIDs(), self) },
		func(ctx context.Context, id string, request []byte) ([]byte, error) {
			if id == self {
				return serve(ctx, self, request)
			}
			return remote(ctx, id, request)
		}))
	return nil
}

// startEdgeFeed connects an edge's change feed to the nodes.
func (s *Server) startEdgeFeed() (err error) {
	e := s.edge
	options := natsd.EdgeOptions{Open: e.openEvents, Deliver: s.feed.Hint, Logger: s.log}
	if s.tuneEdge != nil {
		s.tuneEdge(&options)
	}
	if e.bus, err = natsd.StartEdge(options); err != nil {
		return fmt.Errorf("start NATS: %w", err)
	}
	s.feed.Follow(e.Reads.Deletions()).Add(feed.Deletions)
	e.Go(s.runFeed(e.bus, e.View.IDs, compat.EdgeSync(syncOver(e.Links), s.feed, e.bus.SubscribeRaw)))
	return nil
}

func (s *Server) runFeed(bus feed.Bus, nodes func() []string, sync compat.Sync) func(context.Context) {
	return func(ctx context.Context) {
		s.feed.Run(ctx, feed.Cluster{
			Self: s.config.Cluster.NodeID, Nodes: nodes, Groups: s.feedGroups, Bus: bus, Sync: sync,
			Leaders: s.node, Has: s.node.ReplicaSet().Has, HasAll: s.node.ReplicaSet().HasAll,
		})
	}
}

func syncOver(links *transport.Transport) compat.Sync {
	return func(ctx context.Context, node string, request []byte) ([]byte, error) {
		if !links.Callable(node) {
			return nil, rpc.ErrUnreachable
		}
		return links.Call(ctx, node, rpc.Sync, request)
	}
}

func (s *Server) feedGroups() (groups []uint32) {
	slots, _ := s.node.Splitter().Slots()
	for group, count := range slots {
		if count > 0 {
			groups = append(groups, uint32(group))
		}
	}
	return groups
}

func (s *Server) feedReplicas() (replicas []feed.Replica) {
	for _, engine := range s.node.Host().Replicas() {
		r := feed.Replica{Group: engine.Group(), Leads: engine.Leads()}
		r.Restored, r.Begun, r.Applied = engine.Published()
		replicas = append(replicas, r)
	}
	return replicas
}

// succeeded implements node.Options.Succeeded: after a change of leader, a read may show more than the replica has published.
func (s *Server) succeeded(of func(stream.Name) bool) {
	s.feed.Wake(func(name stream.Name) bool { return s.node.ReplicaSet().Has(name) && of(name) })
}

// isTail implements httpapi.Options.IsTail.
func (s *Server) isTail(name stream.Name, at stream.Offset) bool {
	return s.edge.Reads.MayWait(name, at.Incarnation) && s.feed.IsTail(name, at)
}

// setBusPeers tells NATS who the members are.
func (m *member) setBusPeers(list membership.List) {
	bus := m.bus.Load()
	if bus == nil || list.Version == 0 {
		return
	}
	var ids []string
	for _, member := range list.Members {
		ids = append(ids, member.ID)
	}
	if err := bus.SetPeers(ids); err != nil {
		m.log.Warn("cluster: tail events do not reach all members, so their live readers get data later", "error", err)
	}
}

// sendTails implements node.Cluster.Tails.
func (m *member) sendTails(group uint32, term uint64, events []stream.Event) {
	if bus := m.bus.Load(); bus != nil {
		bus.Publish(group, term, events)
	}
}

// eventsTimeout is how long an edge waits for one member's NATS server.
const eventsTimeout = time.Second

// openEvents opens a stream to the NATS server of any member that answers.
func (e *edge) openEvents(ctx context.Context) (net.Conn, error) {
	ids := e.View.IDs()
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	failure := rpc.ErrUnreachable
	for _, id := range ids {
		opening, cancel := context.WithTimeout(ctx, eventsTimeout)
		conn, err := e.Links.Open(opening, id, rpc.ServiceEvents)
		cancel()
		if err == nil {
			return conn, nil
		}
		failure = errors.Join(failure, err)
	}
	return nil, failure
}
