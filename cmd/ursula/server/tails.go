package server

import (
	"ursula/core/feed/poll"
	"ursula/core/stream"
)

// remoteTails wakes the live readers of this process at streams of which it has no replica: by tail events, and by
// questions where events may be missing.
type remoteTails struct {
	bus interface {
		Interest(stream.Name)
		Uninterest(stream.Name)
	}
	poller *poll.Poller
}

// watched is told of a stream's first reader, and of its last one.
func (t *remoteTails) watched(name stream.Name, watched bool) {
	if !watched {
		t.bus.Uninterest(name)
		return
	}
	t.poller.Began(name)
	t.bus.Interest(name)
}

// watched follows what readers of this process wait for. A standalone node has no remote tails, nor has a member
// that starts.
func (s *Server) watched(name stream.Name, watched bool) {
	if t := s.tails.Load(); t != nil {
		t.watched(name, watched)
	}
}

// missed is told of an event that the hub cannot use.
func (s *Server) missed(name stream.Name) {
	if t := s.tails.Load(); t != nil {
		t.poller.Ask(name)
	}
}

// changed is told of a stream that a request changed here, in a group without a replica here.
func (s *Server) changed(name stream.Name) {
	if t := s.tails.Load(); t != nil {
		t.poller.Changed(name)
	}
}

// succeeded is told that another node leads than before. What it brings reaches readers by a replica, or has to be
// asked for.
func (s *Server) succeeded(of func(stream.Name) bool) {
	s.hub.Wake(func(name stream.Name) bool { return s.node.Has(name) && of(name) })
	if t := s.tails.Load(); t != nil {
		t.poller.AskSome(of)
	}
}

// openTails takes what the bus of a cluster member, or of an edge, returns.
func (s *Server) openTails(t *remoteTails, err error) error {
	s.tails.Store(t)
	return err
}
