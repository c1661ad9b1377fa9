package reconciler

import (
	"fmt"
	"slices"
	"time"

	"ursula/control/placement"
)

// outage is since when groups have had no leader that this node can ask. A group is
// served as long as the node knows who leads it, and that one answers and says so: it
// steps down by itself when it has lost its majority.
type outage struct {
	since  map[uint32]time.Time // of groups that are not served
	polled time.Time            // when that was last seen
	worse  bool                 // another member can serve more groups, or this one can serve none
	logged bool                 // the log has it
}

// observe takes over what a round has seen. A round takes long when a move or a disk does. A
// group that was not served before a pause longer than gap and is not after it may have
// been served meanwhile: these are two elections, not one outage.
func (o *outage) observe(own []placement.Replica, v placement.View, now time.Time, gap time.Duration) {
	if now.Sub(o.polled) > gap {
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

// longest returns the group that is not served for longest.
func (o *outage) longest() (group uint32, since time.Time) {
	for id, t := range o.since {
		if since.IsZero() || t.Before(since) || t.Equal(since) && id < group {
			group, since = id, t
		}
	}
	return group, since
}

// voting are the replicas by which requests are served: others are being filled, or given up.
func (k *Reconciler) voting(own []placement.Replica) []placement.Replica {
	return slices.DeleteFunc(slices.Clone(own), func(o placement.Replica) bool { return !slices.Contains(o.Voters, k.Self) })
}

// worse says that clients do better with another member. A group that has lost its majority is served by
// nobody, and that must not keep clients from all others.
func (k *Reconciler) worse(v placement.View, reports map[string]placement.Report) bool {
	unserved := len(k.outage.since)
	for id, r := range reports {
		if id != k.Self && r.Unserved < unserved {
			return true
		}
	}
	return unserved == len(v.Groups)
}

// Unserved says why this node cannot serve some group, "" if it can serve all: for
// longer than longestOutage the group has had no leader that the node can ask. An
// election is over before that; and one round that finds all groups served ends it.
func (k *Reconciler) Unserved() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.unserved()
}

// longestOutage is how long a group may be without a leader. At least two rounds in a row must see it.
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

// UnservedGroups counts the groups without a leader that this node can ask, for
// however short a time.
func (k *Reconciler) UnservedGroups() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.outage.since)
}

// watch notes silent members and an outage, and logs its beginning and its end.
func (k *Reconciler) watch(own []placement.Replica, v placement.View, reports map[string]placement.Report) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	k.silence.observe(v.Members, now, k.ReplaceAfter, k.ReplaceAfter/4+10*k.Timeout) // a round may take that long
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
