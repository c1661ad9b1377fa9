package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"ursula/control/membership"
	"ursula/core/base/rpc"
	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/infra/natsd"
	"ursula/infra/rpc/transport"
)

// startFeed connects a member's change feed and awareness channels to the other nodes and to edges.
func (m *member) startFeed() error {
	f := m.feed
	options := natsd.Options{
		NodeID:    m.id,
		Cluster:   m.node.Directory().Identity().Cluster,
		Open:      m.Links.Dialer(rpc.ServiceTails),
		Relay:     m.env.Relay,
		Listener:  m.Links.Service(rpc.ServiceTails),
		Edges:     m.Links.Service(rpc.ServiceEvents),
		Deliver:   f.Hint,
		Awareness: m.awareness.Receive,
		Logger:    m.log,
		Unfit:     func() bool { return m.Health().Impaired() },
	}
	if m.tuneBus != nil {
		m.tuneBus(&options)
	}
	bus, err := natsd.Start(options)
	if err != nil {
		return fmt.Errorf("start NATS: %w", err)
	}
	m.bus.Store(bus)
	m.awareness.Connect(bus)
	m.setBusPeers(m.Members.List())

	self := feed.Node{ID: m.id, Replicas: m.feedReplicas, Send: func(e *stream.Event) { bus.Publish(0, 0, []stream.Event{*e}) }}
	serve := f.Serve(self)
	m.Links.Handle(rpc.Sync, serve)

	remote := syncOver(m.Links)
	nodes := func() []string { return append(m.Links.PeerIDs(), m.id) }
	sync := func(ctx context.Context, id string, request []byte) ([]byte, error) {
		if id == m.id {
			return serve(ctx, id, request)
		}
		return remote(ctx, id, request)
	}
	m.Go(func(ctx context.Context) { m.runFeed(ctx, bus, nodes, sync) })
	return nil
}

// startFeed connects an edge's change feed and awareness channels to the nodes.
func (e *edge) startFeed() (err error) {
	options := natsd.EdgeOptions{Open: e.openEvents, Deliver: e.feed.Hint, Awareness: e.awareness.Receive, Logger: e.log}
	if e.tuneBus != nil {
		e.tuneBus(&options)
	}
	if e.bus, err = natsd.StartEdge(options); err != nil {
		return fmt.Errorf("start NATS: %w", err)
	}
	e.awareness.Connect(e.bus)
	e.feed.Follow(e.Reads.Deletions()).Add(feed.Deletions)
	e.Go(func(ctx context.Context) { e.runFeed(ctx, e.bus, e.View.IDs, syncOver(e.Links)) })
	return nil
}

// syncFunc is the type of feed.Cluster.Sync.
type syncFunc = func(ctx context.Context, node string, request []byte) ([]byte, error)

func (s *Server) runFeed(ctx context.Context, bus feed.Bus, nodes func() []string, sync syncFunc) {
	s.feed.Run(ctx, feed.Cluster{
		Self:    s.config.Cluster.NodeID,
		Nodes:   nodes,
		Groups:  s.groupsWithSlots,
		Bus:     bus,
		Sync:    sync,
		Leaders: s.node,
		Has:     s.node.ReplicaSet().Has,
		HasAll:  s.node.ReplicaSet().HasAll,
	})
}

func syncOver(links *transport.Transport) syncFunc {
	return func(ctx context.Context, node string, request []byte) ([]byte, error) {
		if !links.Callable(node) {
			return nil, rpc.ErrUnreachable
		}
		return links.Call(ctx, node, rpc.Sync, request)
	}
}

func (s *Server) groupsWithSlots() (groups []uint32) {
	slots, _ := s.node.Splitter().Slots()
	for group, count := range slots {
		if count > 0 {
			groups = append(groups, uint32(group))
		}
	}
	return groups
}

func (m *member) feedReplicas() (replicas []feed.Replica) {
	for _, engine := range m.node.Host().Replicas() {
		r := feed.Replica{Group: engine.Group(), Leads: engine.Leads()}
		r.Restored, r.Begun, r.Applied = engine.Published()
		replicas = append(replicas, r)
	}
	return replicas
}

// leaderChanged implements node.Options.Rerouted: after a change of leader, a read may show more
// than the replica has published.
func (s *Server) leaderChanged(of func(stream.Name) bool) {
	s.feed.Wake(func(name stream.Name) bool { return s.node.ReplicaSet().Has(name) && of(name) })
}

// isTail implements httpapi.Options.IsTail.
func (e *edge) isTail(name stream.Name, at stream.Offset) bool {
	return e.Reads.MayWait(name, at.Incarnation) && e.feed.IsTail(name, at)
}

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
