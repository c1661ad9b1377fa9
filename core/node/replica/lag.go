package replica

import (
	"context"
	"errors"
	"time"

	"ursula/core/replication/forward"
)

// Lags reports whether the replica is known to be behind a leader that answers. Set.At then returns
// the route.
func (g *Group) Lags() bool { return g.behind.Load() != nil && !g.Leads() }

// MarkBehind routes requests to other nodes until CheckLag or CatchUp clears the mark. It does not
// block.
func (g *Group) MarkBehind() { g.behind.Store(new(time.Now())) }

// CatchUp waits until this very replica is current, as Engine.Confirm does, and reports whether
// that has returned it to use.
func (g *Group) CatchUp(ctx context.Context) (returned bool, err error) {
	if err := g.Engine.Confirm(ctx); err != nil {
		return false, err
	}
	return g.behind.Swap(nil) != nil, nil
}

// keepUpTime is how long a replica that was behind must keep up before it is used again. Each
// switch makes the node's live readers and subscriptions read their streams again.
const keepUpTime = 3 * time.Second

// CheckLag updates Lags, and reports whether the replica has just returned to use. That happens
// once it keeps up, or when no other node answers for the group, because it can still serve reads
// below the tail.
func (g *Group) CheckLag(ctx context.Context) (returned bool) {
	marked := g.behind.Load()
	var err error
	if !g.Leads() {
		err = g.Current(ctx)
	}
	switch {
	case errors.Is(err, forward.ErrBehind): // Current has marked it
	case marked == nil:
		if err != nil && g.leftOut(ctx) {
			g.MarkBehind()
		}
	case err == nil && time.Since(*marked) >= keepUpTime, err != nil && !g.othersAnswer(ctx):
		return g.behind.CompareAndSwap(marked, nil) // a read may have marked it again
	}
	return false
}

// AloneTime is how long a replica without a leader waits for other nodes. CheckAlone then does not
// ask again for as long, so that a long read does not wait before each page.
const AloneTime = time.Second

// CheckAlone precedes a read that no leader has confirmed. It returns forward.ErrBehind if other
// nodes must serve it.
func (g *Group) CheckAlone(ctx context.Context) error {
	if alone := g.alone.Load(); !g.silent() || alone != nil && time.Since(*alone) < AloneTime {
		return nil
	}
	if g.othersAnswer(ctx) {
		g.MarkBehind()
		return forward.ErrBehind
	}
	if ctx.Err() == nil { // otherwise the client has left, and nothing is known
		g.alone.Store(new(time.Now()))
	}
	return nil
}

// silent reports whether a follower has heard no leader for longer than an election takes.
func (g *Group) silent() bool { return !g.Leads() && g.Raft.Silence() >= ElectionTimeout }

// leftOut reports whether the group goes on without this replica, which may have been removed while
// the node was cut off. The others answer as soon as an election ends, so the silence must outlast
// their answer.
func (g *Group) leftOut(ctx context.Context) bool {
	return g.silent() && g.othersAnswer(ctx) && g.silent()
}

// othersAnswer reports whether another node serves a linearizable read of the group within
// AloneTime.
func (g *Group) othersAnswer(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, AloneTime)
	defer cancel()
	others := g.set.Route(g.ID).Remote
	_, err := others.Leader(ctx)
	if err == nil {
		_, err = others.List(ctx, forward.List{Metadata: true, Prefix: NoName})
	}
	return err == nil
}
