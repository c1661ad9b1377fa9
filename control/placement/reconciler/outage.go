package reconciler

import (
	"fmt"
	"slices"
	"time"

	"ursula/control/placement"
)

// outage tracks how long this node has been unable to serve each group. The node can serve a group
// if it knows the group's leader, and that leader is reachable and reports that it still leads. No
// separate check of the quorum is needed, because a leader that loses its majority steps down by
// itself.
type outage struct {
	since  map[uint32]time.Time // when each unserved group was first seen unserved
	polled time.Time            // time of the last observation
	// worse means that another member can serve more groups than this node, or this node can serve
	// none.
	worse  bool
	logged bool // the outage has been logged
}

// observe records which groups this node cannot serve now, and since when.
//
// If more than maxGap has passed since the previous call, observe forgets the earlier start times.
// That happens when a slow placement.Move or a slow disk delays the reconciler. A group may have
// had a leader between the two calls, and two short elections must not count as one long outage.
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

// voting returns the local replicas that are voters. The others serve no requests: they are
// catching up or being removed.
func (k *Reconciler) voting(own []placement.Replica) []placement.Replica {
	return slices.DeleteFunc(slices.Clone(own), func(o placement.Replica) bool { return !slices.Contains(o.Voters, k.Self) })
}

// worse reports whether this node is worse off than the other members. That is the case if another
// member can serve more groups, or if this node can serve none.
//
// A node that cannot serve some group fails its readiness check only if it is worse off. Without
// this condition, a single group that lost its majority would make all members unready, because
// none of them could serve that group.
func (k *Reconciler) worse(v placement.View, reports map[string]placement.Report) bool {
	unserved := len(k.outage.since)
	for id, r := range reports {
		if id != k.Self && r.Unserved < unserved {
			return true
		}
	}
	return unserved == len(v.Groups)
}

// Unserved returns the reason why this node should fail its readiness check, or "" if it is ready.
// The node is not ready if both hold:
//   - it has been unable to reach some group's leader for longer than longestOutage, which is
//     longer than a normal election takes;
//   - another member can serve more groups than this node, or this node can serve none.
//
// The node is ready again as soon as one poll shows that it can serve all groups.
func (k *Reconciler) Unserved() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.unserved()
}

// longestOutage returns how long a group may be without a reachable leader before this node fails
// its readiness check. The result is at least four polling intervals, so that one bad poll is never
// enough.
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

// UnservedGroups counts the groups whose leader this node could not reach at the reconciler's last
// poll. Unlike Unserved, it does not wait until an outage has lasted for some time.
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
	// The last argument, maxGap, allows for a slow poll.
	k.silence.observe(v.Members, now, k.ReplaceAfter, k.ReplaceAfter/4+10*k.Timeout)
	k.outage.observe(k.voting(own), v, now, k.longestOutage()/2)
	k.outage.worse = k.worse(v, reports)
	why := k.unserved()
	switch {
	case why != "" && !k.outage.logged:
		k.Log.Warn("this node is not ready", "why", why)
	case why == "" && k.outage.logged:
		k.Log.Info("this node can ask the leaders of its groups again")
	}
	k.outage.logged = why != ""
}
