package node

import (
	"context"
	"errors"

	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// source reads on in a stream of which a page was planned. Nothing is kept between two
// pieces: each has a plan and a pin of its own, so a slow reader delays neither the
// deletion of cold objects nor the release of memory. Of a stream that is deleted meanwhile
// the bytes in memory are read to the end; where they are in cold objects that may be gone,
// the page ends with an error.
type source struct {
	node    *Node
	held    *nodeGroup // the replica here that keeps the stream for this reader; nil for one elsewhere
	info    stream.Info
	history bool // nothing waits for a leader
	pages   page.Reader
}

var _ store.Source = (*source)(nil)

// newSource returns the source of an answer that begins now. A replica on another node has
// held the stream already.
func newSource(g *nodeGroup, info stream.Info, history, records bool) *source {
	s := &source{node: g.node, info: info, history: history}
	if g.remote == nil {
		s.held = g
		g.hold(info.ID)
	}
	p := planner{node: g.node, history: history, reader: info.ID}
	if g.remote != nil && info.Expiry.TTL < 0 && !records { // or each call renews the TTL
		p.kept = make(keptPlans)
	}
	s.pages = g.node.pages(p)
	s.pages.Records = records
	s.pages.Ahead = g.remote == nil || p.kept != nil // or a plan would be a call to another node
	return s
}

// Close implements store.Source.
func (s *source) Close() {
	if s.held != nil {
		s.held.letGo(s.info.ID)
	}
}

func (g *nodeGroup) hold(id uint64) {
	g.engine.Replica().Maintain(func(m *stream.Machine) { m.Hold(id) })
}

func (g *nodeGroup) letGo(id uint64) {
	g.engine.Replica().Maintain(func(m *stream.Machine) { m.LetGo(id) })
}

// Fetch implements store.Source.
func (s *source) Fetch(ctx context.Context, from, to uint64) (store.Piece, error) {
	s.renew(ctx)
	piece, err := s.pages.Piece(ctx, page.Range{Name: s.info.Name, ID: s.info.ID, From: from, To: to})
	if errors.Is(err, objstore.ErrNotFound) && s.deleted(ctx) {
		err = stream.ErrNotFound // and with it its cold objects
	} else if errors.Is(err, objstore.ErrNotFound) {
		s.node.reader.CountMissing()
	}
	return piece, unavailable(err)
}

func (s *source) deleted(ctx context.Context) (gone bool) {
	g := s.node.at(s.node.groupNow(s.info.Name))
	if g.remote != nil {
		info, err := s.node.Head(ctx, s.info.Name)
		return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) || err == nil && info.ID != s.info.ID
	}
	g.engine.Replica().View(func(m *stream.Machine) {
		info, err := m.Stat(s.info.Name, g.now())
		gone = err != nil || info.ID != s.info.ID
	})
	return gone
}

// renew keeps a stream with a sliding TTL alive while it is read. The page goes on
// if that fails, for as long as its bytes are there.
func (s *source) renew(ctx context.Context) {
	g := s.node.at(s.node.groupNow(s.info.Name))
	if g.remote != nil {
		return
	}
	if s.held != nil && s.held != g { // it came of a split
		g.leases.renew(g, s.info.ID)
	}
	if !s.history && s.info.Expiry.TTL >= 0 {
		g.renewReader(ctx, s.info.Name, s.info.ID)
	}
}

// renewReader renews the TTL of a stream that a client reads on, if that is due.
func (g *nodeGroup) renewReader(ctx context.Context, name stream.Name, id uint64) {
	var info stream.Info
	due, now := false, g.now()
	g.engine.Replica().View(func(m *stream.Machine) {
		found, err := m.Stat(name, now)
		info, due = found, err == nil && found.ID == id && m.NeedsTouch(name, now)
	})
	if due {
		_ = g.renew(ctx, &info)
	}
}
