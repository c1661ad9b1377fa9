package view

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/control/membership"
)

// Scout reaches nodes without claiming to be of any cluster.
type Scout interface {
	// Visit returns the hello of the node at an address. It may return an empty one for a node of
	// the cluster own.
	Visit(ctx context.Context, address, own string) (membership.Hello, error)
	// Reads reports whether the edge can read the cold objects of a cluster with another store ID.
	Reads(ctx context.Context, o membership.Origin) bool
}

const (
	// lostAfter is how long no member must have answered before the cluster counts as lost.
	lostAfter = 3 * time.Second
	// scoutEvery is the time between two looks for a successor while members answer. Some may,
	// although their cluster has been replaced.
	scoutEvery = 10 * time.Second
)

// Origin returns that of the cluster; it is zero until a member has told it.
func (v *View) Origin() membership.Origin { return *v.origin.Load() }

// AwaitSuccessor returns the origin of a cluster that was restored or recovered from this view's,
// once one answers at the addresses that the edge was started with. It fails only when ctx ends.
func (v *View) AwaitSuccessor(ctx context.Context, s Scout) (membership.Origin, error) {
	for last := time.Now(); pause(ctx); {
		lost := v.Age() > lostAfter
		if !lost && time.Since(last) < scoutEvery {
			continue
		}
		last = time.Now()
		for _, address := range v.options.Addresses {
			if next, ok := v.successorAt(ctx, s, address, lost); ok {
				return next, nil
			}
		}
	}
	return membership.Origin{}, context.Cause(ctx)
}

// successorAt asks one node. A copy of the cluster counts only while the original is lost.
func (v *View) successorAt(ctx context.Context, s Scout, address string, lost bool) (membership.Origin, bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
	defer cancel()
	told, err := s.Visit(ctx, address, v.List().Cluster)
	if err != nil || told.List == nil {
		return membership.Origin{}, false
	}
	next, own := told.Origin, v.Origin()
	return next, next.Replaces(own) || lost && next.Continues(own) && s.Reads(ctx, next)
}

var errOtherOrigin = errors.New("the node is not of the cluster that this edge follows")

// checkOrigin refuses a first member list that is not of Options.Origin or of a successor.
func (v *View) checkOrigin(told membership.Origin) error {
	want := v.options.Origin
	if want.Store == "" || v.List().Version != 0 || told == want || told.Replaces(want) {
		return nil
	}
	return fmt.Errorf("%w: it has store %q in epoch %d, and not %q in epoch %d", errOtherOrigin, told.Store, told.Epoch, want.Store, want.Epoch)
}
