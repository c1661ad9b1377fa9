package node

import (
	"context"
	"errors"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

var _ store.Reader = (*Node)(nil)

// Head implements store.Reader.
func (n *Node) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	return find(ctx, n, n.groupOf(name), func(g *nodeGroup) (stream.Info, error) { return g.head(ctx, name) })
}

func (g *nodeGroup) head(ctx context.Context, name stream.Name) (info stream.Info, err error) {
	if g.remote != nil {
		plan, err := g.remote.Plan(ctx, &forward.Query{Name: name})
		return plan.Info, unavailable(err)
	}
	if err := g.confirm(ctx); err != nil {
		return info, unavailable(err)
	}
	err = g.lasting(ctx, name, func() error {
		now := g.now()
		g.engine.Replica().View(func(m *stream.Machine) { info, err = m.Stat(name, now) })
		return err
	})
	return info, err
}

// lasting repeats look until the stream does not need to expire. An expired stream expires
// through the log before a client learns of it: an earlier command that is still on its
// way would find the stream alive. A stream that expired by a wrong clock comes back.
func (g *nodeGroup) lasting(ctx context.Context, name stream.Name, look func() error) error {
	for {
		err := look()
		if err == nil || !g.needsExpire(name) {
			return err
		}
		if err := g.expire(ctx, name); err != nil {
			return unavailable(err)
		}
	}
}

// expire expires a stream, or has it back, if that is due by the leader's clock, which this
// node may have heard of long ago.
func (g *nodeGroup) expire(ctx context.Context, name stream.Name) error {
	if e, ok := g.engine.(*forward.Engine); ok {
		if err := e.Confirm(ctx); err != nil || !g.needsExpire(name) {
			return err
		}
	}
	return g.carryOut(ctx, &stream.Command{Op: stream.OpExpire, Name: name})
}

func (g *nodeGroup) needsExpire(name stream.Name) (needs bool) {
	now := g.now()
	g.engine.Replica().View(func(m *stream.Machine) { needs = m.NeedsExpire(name, now) })
	return needs
}

// Read implements store.Reader.
func (n *Node) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	return find(ctx, n, n.groupOf(name), func(g *nodeGroup) (*store.Page, error) { return g.read(ctx, name, r) })
}

func (g *nodeGroup) read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	if g.remote == nil && !g.current(ctx) {
		if page := g.history(ctx, name, r); page != nil {
			return page, nil
		}
		if err := g.confirm(ctx); err != nil {
			return nil, unavailable(err)
		}
	}
	page, err := g.readPage(ctx, name, r, false)
	return page, unavailable(err)
}

// history reads below the tail while no leader answers: bytes there never change, so any
// replica may serve them. Read asks the leader first, without waiting for an election,
// because the name may have been deleted and made again with other bytes. history returns
// nil if the answer needs the leader.
func (g *nodeGroup) history(ctx context.Context, name stream.Name, r store.ReadRequest) *store.Page {
	if g.node.options.Cluster == nil || r.Now || g.outdated(ctx, name) {
		return nil
	}
	page, err := g.readPage(ctx, name, r, true)
	if err == nil && !page.AtTail {
		return page
	}
	page.Release()
	return nil
}

// outdated reports whether this replica has heard of no leader for longer than an election takes, and this node can ask one.
// The replica may have left the group while the node was away, and the stream may be deleted since.
func (g *nodeGroup) outdated(ctx context.Context, name stream.Name) bool {
	if g.local.Silence() < electionTimeout || time.Since(time.Unix(0, g.alone.Load())) < aloneTime {
		return false
	}
	asking, cancel := context.WithTimeout(ctx, aloneTime)
	defer cancel()
	others := g.node.elsewhere(g.id).remote
	_, err := others.Leader(asking)
	if err == nil {
		_, err = others.Plan(asking, &forward.Query{Name: name})
	}
	answered := asking.Err() == nil && !errors.Is(unavailable(err), store.ErrUnavailable)
	if !answered && ctx.Err() == nil { // otherwise the client has left, and nothing is known
		g.alone.Store(time.Now().UnixNano())
	}
	return answered
}

// aloneTime is how long a leader is waited for, and then not asked for again, so that long reads do not wait for each of their
// pages.
const aloneTime = time.Second

// readPage plans a page. The page already has its bytes that are in memory; it reads the
// others when Advance asks for them.
func (g *nodeGroup) readPage(ctx context.Context, name stream.Name, r store.ReadRequest, history bool) (*store.Page, error) {
	plan, err := g.begin(ctx, name, r, history)
	if err != nil {
		return nil, err
	}
	held := false
	answer, err := page.New(ctx, &plan, r, func() store.Source {
		held = g.remote == nil
		return newSource(g, plan.Info, history, r.Records)
	})
	if err == nil && held {
		if err = g.checkHeld(&plan); err != nil {
			answer.Release()
			return nil, err
		}
	}
	return answer, err
}

// checkHeld returns an error if a stream was trimmed or deleted after it was planned and before it was held. The response
// has not begun yet, and would break after its first piece.
func (g *nodeGroup) checkHeld(plan *stream.Plan) (err error) {
	g.engine.Replica().View(func(m *stream.Machine) {
		_, err = m.InheritedPlan(plan.Info.Name, plan.Info.ID, plan.From, plan.From)
	})
	return err
}

// begin plans the first piece of a page, and renews the stream's TTL if this read is to.
func (g *nodeGroup) begin(ctx context.Context, name stream.Name, r store.ReadRequest, history bool) (plan stream.Plan, err error) {
	if g.remote != nil {
		return g.beginElsewhere(ctx, name, r)
	}
	var touch bool
	look := func() (err error) {
		plan, touch, err = g.plan(name, r)
		return err
	}
	if history {
		err = look()
		return plan, err
	}
	if err := g.lasting(ctx, name, look); err != nil {
		return plan, err
	}
	if touch {
		err = g.renew(ctx, &plan.Info)
	}
	return plan, err
}

// beginElsewhere is begin for a group without a replica here. A query cannot ask for the earliest retained message, so a
// read of a trimmed stream looks up that offset first.
func (g *nodeGroup) beginElsewhere(ctx context.Context, name stream.Name, r store.ReadRequest) (stream.Plan, error) {
	q := forward.Query{Name: name, Max: max(r.Max, 1), From: r.From, Now: r.Now, Since: r.Since}
	for {
		plan, err := g.remote.Plan(ctx, &q)
		outdated := errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrForeignOffset)
		if !r.Earliest || !outdated {
			return plan, err
		}
		info, failed := g.head(ctx, name)
		switch {
		case failed != nil:
			return plan, failed
		case info.First > 0 && info.Snapshot != nil:
			return plan, stream.ErrTrimmed
		case info.At(info.First) == q.From:
			return plan, err
		}
		q.From, q.Since = info.At(info.First), time.Time{}
	}
}

// plan looks where the first bytes of a page are, and whether this read renews the
// stream's TTL.
func (g *nodeGroup) plan(name stream.Name, r store.ReadRequest) (plan stream.Plan, touch bool, err error) {
	now := g.now()
	g.engine.Replica().View(func(m *stream.Machine) {
		var info stream.Info
		if info, err = m.Stat(name, now); err != nil {
			return
		}
		plan, err = page.First(&info, r, g.node.options.PieceBytes, func(from uint64, limit int) (stream.Plan, error) {
			return m.ReadPlan(name, now, from, limit)
		})
		touch = err == nil && m.NeedsTouch(name, now)
	})
	return plan, touch, err
}
