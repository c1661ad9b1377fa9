package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/core/feed"
	"ursula/core/feed/poll"
	"ursula/core/node"
	"ursula/core/stream"
	"ursula/infra/natsd"
)

// openBus begins to hear tail events from the nodes, and to ask them where events may be missing.
func (e *edge) openBus(hub *feed.Hub, nodes *node.Node, tune func(*natsd.EdgeOptions)) (*remoteTails, error) {
	poller := poll.New(poll.Options{
		Hub: hub, Reader: nodes, Whole: e.whole,
		Hears: func(name stream.Name) bool { return e.bus.Hears(name) && e.bus.Reaches(nodes.KnownLeader(name)) },
	})
	options := natsd.EdgeOptions{
		Open: e.openEvents, Nodes: e.tellers, Logger: e.log,
		Deliver: hub.Hint, Deleted: e.Reads.Ended, Lost: poller.AskAll,
	}
	if tune != nil {
		tune(&options)
	}
	bus, err := natsd.StartEdge(options)
	if err != nil {
		return nil, fmt.Errorf("listen to tail events: %w", err)
	}
	e.bus = bus
	e.Go(poller.Run)
	return &remoteTails{bus, poller}, nil
}

// tellers implements natsd.EdgeOptions' Nodes. With three active members each group has three voters or more, and what
// is acknowledged is on two of them.
func (e *edge) tellers() (ids []string, spare int) {
	if e.View.List().Count(membership.Active) >= 3 {
		spare = 1
	}
	return e.View.IDs(), spare
}

// whole reports whether the edge would notice the loss of an event.
func (e *edge) whole() bool {
	_, ok := e.bus.Whole()
	return ok
}

// isTail implements httpapi.Options' IsTail.
func (s *Server) isTail(name stream.Name, at stream.Offset) bool {
	return s.edge.Reads.MayWait(name, at.Incarnation) && s.tails.Load().poller.IsTail(name, at)
}

// eventsTimeout is how long one member is waited for.
const eventsTimeout = time.Second

// openEvents opens a stream to the events of any member that answers.
func (e *edge) openEvents(ctx context.Context) (net.Conn, error) {
	ids := e.View.IDs()
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	var failures []error
	for _, id := range ids {
		opening, cancel := context.WithTimeout(ctx, eventsTimeout)
		conn, err := e.Links.Open(opening, id, rpc.ServiceEvents)
		cancel()
		if err == nil {
			return conn, nil
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}
