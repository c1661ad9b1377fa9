package node

import (
	"context"

	"ursula/core/node/replica"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// origin tells a store.CatchUp which sources can replace each other. A split or a move changes the
// group, so the catch-up asks the leader again.
type origin struct {
	group            *replica.Group
	history, records bool
}

// readOn returns the next page of a catch-up without asking the leader. It returns nil if the page
// needs a full read, which also finds the cause of any failure here.
func (r *reader) readOn(ctx context.Context, g *replica.Group, q store.ReadRequest) *store.Page {
	seen, rest := q.CatchUp.Confirmed(origin{group: g, records: q.Records})
	if seen == nil {
		return nil
	}
	var plan stream.Plan
	var ok bool
	if g.Remote != nil {
		plan, ok = r.planOnRemote(ctx, rest.(*source), seen, q)
	} else {
		plan, ok = r.planOnHere(g, seen, q)
	}
	if !ok {
		return nil
	}
	next, err := r.openPage(ctx, g, &plan, q, false)
	if err != nil {
		return nil
	}
	return next
}

// planOnHere plans with the local replica, which is at least as new as seen. So the catch-up ends
// as soon as the replica knows of a deletion, an expiry or a trim. A renewal of the TTL needs the
// leader, and is left to a full read.
func (r *reader) planOnHere(g *replica.Group, seen *stream.Info, q store.ReadRequest) (plan stream.Plan, ok bool) {
	var touch bool
	_, err := viewOnce(g, seen.Name, func(m *stream.Machine, now int64) (err error) {
		plan, err = r.plan(m, seen.Name, now, q)
		touch = err == nil && m.NeedsTouch(seen.Name, now)
		return err
	})
	return plan, err == nil && !touch && plan.Info.ID == seen.ID
}

// planOnRemote plans as the source does for a piece: cold bytes need no call, and others one that
// the leader answers alone. That call also renews a sliding TTL.
func (r *reader) planOnRemote(ctx context.Context, s *source, seen *stream.Info, q store.ReadRequest) (stream.Plan, bool) {
	if at := seen.Expiry.ExpiresAt; at != 0 && s.group().Now() >= at { // the leader decides
		return stream.Plan{}, false
	}
	plan, err := page.First(seen, q, r.pieceBytes, func(from uint64, limit int) (stream.Plan, error) {
		if from >= seen.Tail || from < seen.First {
			return stream.Plan{}, stream.ErrOffset
		}
		to := min(from+uint64(limit), seen.Tail)
		found, err := s.pages.Planner.Plan(ctx, page.Range{Name: seen.Name, ID: seen.ID, From: from, To: to})
		if found.Objects != nil {
			found.Objects.Release() // the source plans cold bytes again when it reads them
		}
		return stream.Plan{Info: *seen, From: from, To: to, Spans: found.Spans}, err
	})
	return plan, err == nil
}
