package reconciler

import (
	"context"
	"errors"
	"slices"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/backoff"
)

// ErrNoCandidate is returned by StepDown if the member list has no other active member.
var ErrNoCandidate = errors.New("no other member may lead")

// StepDown transfers all of this node's leaderships away, and makes the node refuse new ones until
// the process exits. The reconciler must be running.
//
// It returns nil once the node leads no group. If no other member could lead, it returns
// ErrNoCandidate immediately. If ctx is canceled first, it returns context.Cause(ctx).
func (k *Reconciler) StepDown(ctx context.Context) error {
	k.stopLeading()
	// The loop below wakes the reconciler again and again. Without a pause, the loop and the
	// reconciler would use a whole CPU core while no other member is able to take over the
	// leaderships.
	pause := backoff.Backoff{First: 2 * time.Millisecond, Longest: 250 * time.Millisecond}
	for k.leadsAny() {
		if !k.hasCandidate() {
			return ErrNoCandidate
		}
		finished := k.nextRound()
		k.Wake()
		select {
		case <-finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if k.leadsAny() {
			time.Sleep(pause.Next())
		}
	}
	return nil
}

// canStepDown reports whether this node is stopping, and the view lets it transfer a leadership.
// StepDown may need many rounds, so these do not wait for a member that trails.
func (k *Reconciler) canStepDown(v placement.View) bool {
	k.mu.Lock()
	leaving := k.leaving
	k.mu.Unlock()
	isTransfer := func(m placement.Move) bool { return m.Kind == placement.Transfer }
	return leaving && slices.ContainsFunc(k.mine(placement.Moves(v, k.Limits)), isTransfer)
}

// Linger returns once no group needs this node's vote while another voter catches up, or with
// context.Cause(ctx). Call it after StepDown. A replica may have fallen behind since somebody
// decided to stop this node.
func (k *Reconciler) Linger(ctx context.Context) error {
	for {
		view, _ := k.current(ctx) // it pauses while a replica trails
		if ctx.Err() != nil || !view.ShouldLinger(k.Self) {
			return context.Cause(ctx)
		}
	}
}

func (k *Reconciler) leadsAny() bool {
	return slices.ContainsFunc(k.Groups.View(), func(r placement.Replica) bool { return r.Leads })
}

func (k *Reconciler) stopLeading() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leaving = true
}

func (k *Reconciler) nextRound() (finished <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.finished
}

func (k *Reconciler) hasCandidate() bool {
	return slices.ContainsFunc(k.Members.List().Members, func(m membership.Member) bool {
		return m.ID != k.Self && m.State == membership.Active
	})
}
