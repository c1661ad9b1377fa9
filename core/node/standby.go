package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
)

// Standby takes a member's replicas out of service while they lag, or while its disk is stalled or
// too full for them to follow their leaders. Requests then go to other nodes, until each replica
// has caught up again.
type Standby struct {
	groups *replica.Set
	// underPressure reports whether the disk may refuse entries or snapshots. It may wait for the
	// disk.
	underPressure func() bool
	rerouted      func(group uint32)
}

// Suspend suspends each replica whose group has a majority of its voters among the given nodes, and
// resumes the others. A group without such a majority is better served by a slow replica than by
// none. Suspend reports whether it has suspended a replica that was not suspended before. It does
// not block, and calls must not overlap.
func (s *Standby) Suspend(successors []string) (suspended bool) {
	for _, g := range s.groups.All() {
		if g.Raft == nil {
			continue
		}
		voters, able := g.Raft.Voters(), 0
		for _, id := range voters {
			if slices.Contains(successors, id) {
				able++
			}
		}
		switch was := g.Raft.Suspended(); {
		case able > len(voters)/2:
			g.Raft.Suspend()
			if !was {
				suspended = true
				s.rerouted(g.ID)
			}
		case was:
			g.MarkBehind()
			g.Raft.Resume()
		}
	}
	return suspended
}

// checkPause is the time between two checks whether replicas follow their leaders.
const checkPause = time.Second

// watchLag updates replica.Group.Lags until ctx ends. A read detects lag by itself, but live
// readers that wait for events do not.
func (s *Standby) watchLag(ctx context.Context) {
	for backoff.Sleep(ctx, checkPause) == nil {
		var checks errgroup.Group
		checks.SetLimit(replica.GroupsAtOnce)
		for _, g := range s.groups.All() {
			if g.Raft.Suspended() || !g.Serves() && !g.Lags() {
				continue
			}
			checks.Go(func() error {
				returned := g.CheckLag(ctx)
				if returned {
					s.rerouted(g.ID)
				}
				return nil
			})
		}
		_ = checks.Wait()
	}
}

// watchStuck updates replica.Group.Stuck until ctx ends, or startup would wait forever for such a
// replica. It checks for a lack of progress, because a disk can refuse entries and snapshots in
// many places. Unlike watchLag, it may wait for the disk.
func (s *Standby) watchStuck(ctx context.Context) {
	for backoff.Sleep(ctx, checkPause) == nil {
		var checks errgroup.Group
		checks.SetLimit(replica.GroupsAtOnce)
		underPressure := s.underPressure()
		for _, g := range s.groups.All() {
			if !underPressure && !g.Stuck.Load() {
				continue
			}
			checks.Go(func() error {
				if stuck := isStuck(ctx, g); g.Stuck.Swap(stuck) != stuck {
					s.rerouted(g.ID)
				}
				return nil
			})
		}
		_ = checks.Wait()
	}
}

// isStuck reports whether a follower lags and applies nothing, or has not caught up since it did
// so. A replica is never stuck unless a leader confirms reads: no route would answer, and the
// replica can still serve reads below the tail.
func isStuck(ctx context.Context, g *replica.Group) bool {
	applied := g.Raft.Applied()
	err := g.Current(ctx)
	return errors.Is(err, forward.ErrBehind) && (g.Stuck.Load() || g.Raft.Applied() == applied)
}
