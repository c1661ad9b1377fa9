package reconciler

import (
	"context"

	"golang.org/x/sync/errgroup"

	"ursula/control/membership"
	"ursula/control/placement/place"
	"ursula/core/base/ask"
)

// round looks once and does what is to be done. It says whether something was
// done, so that there may be more to do at once.
func (k *Reconciler) round(ctx context.Context) (progress bool) {
	own, slots, known := k.Groups.View(), k.Groups.Slots(), k.records() // before the reports: see place.Assemble
	if known.list.Version == 0 {
		return k.first(ctx, own)
	}
	reports := k.collect(ctx, own, known)
	view := place.Assemble(known.list, slots, own, reports)
	view.Placement = known.placement
	k.watch(own, view, reports)
	var mine []place.Move
	if known.upToDate(reports) {
		mine = k.mine(place.Plan(view, k.Limits))
		progress = k.keepReplicas(ctx, known, own, view)
	}
	k.show(known.list, view, mine)
	progress = k.carryOut(ctx, mine) || progress
	progress = k.describe(ctx, known.list) || progress
	if leads(own, 0) && known.agreed(reports) {
		progress = k.keepMembers(ctx, known.list, view) || k.keepSplits(ctx, known, view) || k.keepPlacement(ctx, known, view) || progress
	}
	k.finish()
	return progress
}

// collect asks all members at once. A member that does not answer in time is
// missing, and so is one of whom no disk is known: a node that answers in its
// place is not the one that is to come.
func (k *Reconciler) collect(ctx context.Context, own []place.Replica, r records) map[string]place.Report {
	self := k.report(r, own)
	var ids []string
	for _, m := range r.list.Members {
		if m.ID != k.Self && m.Disk != "" {
			ids = append(ids, m.ID)
		}
	}
	reports := ask.All(ctx, k.Timeout, ids, func(ctx context.Context, id string) (place.Report, error) {
		report, err := k.Peers.Report(ctx, id)
		if err != nil {
			k.Log.Debug("member does not report", "member", id, "error", err)
		}
		return report, err
	})
	reports[k.Self] = self
	return reports
}

func (k *Reconciler) mine(moves []place.Move) (mine []place.Move) {
	for _, m := range moves {
		if m.Leader == k.Self {
			mine = append(mine, m)
		}
	}
	return mine
}

// carryOut makes the moves, which are of different groups and few by the limits
// of the plan, at the same time. A move that fails shows in the next view.
func (k *Reconciler) carryOut(ctx context.Context, moves []place.Move) (progress bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	var all errgroup.Group
	done := make([]bool, len(moves))
	for i, m := range moves {
		all.Go(func() error {
			if err := m.Do(ctx, k.Groups); err != nil {
				k.Log.Warn("move failed; it is planned anew", "error", err)
				return nil
			}
			k.Log.Info("moved", "group", m.Group, "move", m.Kind, "member", m.Member, "why", m.Why)
			done[i] = true
			return nil
		})
	}
	_ = all.Wait()
	for _, d := range done {
		progress = progress || d
	}
	return progress
}

func (k *Reconciler) show(r membership.List, v place.View, moves []place.Move) {
	status := place.Summarize(r, v, k.Limits)
	for _, m := range moves {
		status.Moves = append(status.Moves, m.String())
	}
	k.mu.Lock()
	k.status = status
	k.mu.Unlock()
}

// finish tells those who wait for the end of a round, in which all moves were made.
func (k *Reconciler) finish() {
	k.mu.Lock()
	k.status.Moves = []string{}
	close(k.finished)
	k.finished = make(chan struct{})
	k.mu.Unlock()
}

func leads(own []place.Replica, group uint32) bool {
	for _, r := range own {
		if r.Group == group {
			return r.Leads
		}
	}
	return false
}
