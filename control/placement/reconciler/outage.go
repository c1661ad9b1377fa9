package reconciler

import (
	"fmt"
	"slices"
	"time"

	"ursula/control/placement"
)

// outage tracks how long each group has been unserved on this node. A group is served while the node knows its
// leader, and that leader is reachable and confirms its leadership. A leader that loses its majority steps down by
// itself.
type outage struct {
	since  map[uint32]time.Time // when each unserved group was first seen unserved
	polled time.Time            // time of the last observation
	worse  bool                 // another member can serve more groups than this node, or this node can serve none
	logged bool                 // the outage has been logged
}

// observe records which groups were unserved in this round. If more than maxGap has passed since the previous call, all
// timers restart. Such a gap occurs when a slow move or disk delays a round. A group may have had a leader during the
// gap, and two short elections must not count as one long outage.
func (o *outage) observe(own []placement.Replica, v placement.View, now time.Time, maxGap time.Duration) {
	if now.Sub(o.polled) > maxGap {
		o.since = nil
	}
	since := make(map[uint32]time.Time)
	for _, id := range v.Unserved(own) {
		since[id] = now
		if before, ok := o.since[id]; ok {
			since[id] = before
		}
	}
	o.since, o.polled = since, now
}

// longest returns the group that has been unserved the longest.
func (o *outage) longest() (group uint32, since time.Time) {
	for id, t := range o.since {
		if since.IsZero() || t.Before(since) || t.Equal(since) && id < group {
			group, since = id, t
		}
	}
	return group, since
}

// voting returns the local replicas that are voters. The others serve no requests: they are catching up or being
// removed.
func (k *Reconciler) voting(own []placement.Replica) []placement.Replica {
	return slices.DeleteFunc(slices.Clone(own), func(o placement.Replica) bool { return !slices.Contains(o.Voters, k.Self) })
}

// worse reports whether another member serves more groups than this node, or this node serves no group at all. Only
// then does an outage make this node unready. Without this check, one group that has lost its majority would make all
// members unready, because none of them can serve that group.
func (k *Reconciler) worse(v placement.View, reports map[string]placement.Report) bool {
	unserved := len(k.outage.since)
	for id, r := range reports {
		if id != k.Self && r.Unserved < unserved {
			return true
		}
	}
	return unserved == len(v.Groups)
}

// Unserved returns the reason why this node is not ready, or "" if it is ready. The node is not ready if both hold:
//   - it has been unable to reach some group's leader for longer than longestOutage, which exceeds a normal election;
//   - another member serves more groups than this node, or this node serves none.
//
// The node is ready again after one round in which it serves all groups.
func (k *Reconciler) Unserved() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.unserved()
}

// longestOutage returns how long a group may be without a reachable leader before this node becomes unready. It spans
// several rounds, so that a single observation never suffices.
func (k *Reconciler) longestOutage() time.Duration { return max(k.Outage, 4*k.interval(k.status)) }

func (k *Reconciler) unserved() string {
	group, since := k.outage.longest()
	lasted := k.outage.polled.Sub(since)
	if since.IsZero() || lasted <= k.longestOutage() || !k.outage.worse {
		return ""
	}
	return fmt.Sprintf("%d of %d groups have no leader that this node can ask, group %d for %v",
		len(k.outage.since), len(k.status.Groups), group, lasted.Round(time.Second))
}

// UnservedGroups counts the groups whose leader this node could not reach in the last round, however briefly.
func (k *Reconciler) UnservedGroups() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.outage.since)
}

// watch tracks unreachable members and unserved groups, and logs when the node's readiness changes.
func (k *Reconciler) watch(own []placement.Replica, v placement.View, reports map[string]placement.Report) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	k.silence.observe(v.Members, now, k.ReplaceAfter, k.ReplaceAfter/4+10*k.Timeout) // the last argument allows for a slow round
	k.outage.observe(k.voting(own), v, now, k.longestOutage()/2)
	k.outage.worse = k.worse(v, reports)
	why := k.unserved()
	switch {
	case why != "" && !k.outage.logged:
		k.Log.Warn("this node is not ready", "why", why)
	case why == "" && k.outage.logged:
		k.Log.Info("this node is ready again")
	}
	k.outage.logged = why != ""
}
