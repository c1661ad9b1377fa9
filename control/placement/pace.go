package placement

import (
	"slices"
	"sync"
	"time"
)

const (
	// paceWindow is how far a slow member may trail its groups, and still keep up. An entry may
	// wait for several of its syncs.
	paceWindow = 3 * time.Second
	// paceSamples limits the polls that are remembered of one window.
	paceSamples = 12
	// shortBacklog is a number of entries that says nothing about a replica's pace, because its
	// group may have been idle.
	shortBacklog = 8
)

// Pace remembers recent polls, to tell a slow member that keeps up from one that falls behind.
// Waiting for the member would do that too, but would delay every status by seconds. The zero value
// is ready, and may be used concurrently.
type Pace struct {
	mu    sync.Mutex
	polls []pastPoll
}

// pastPoll has the progress of the slow members' replicas in one poll.
type pastPoll struct {
	began    time.Time
	replicas map[replicaID]progress
}

type replicaID struct {
	group  uint32
	member string
}

// progress is a replica's log, and what its group had committed at the time.
type progress struct {
	Log
	committed uint64
}

// keepsUp reports whether the replica has all that was committed at an earlier poll, and has since
// stored at least as many entries as it lacks now. The second test fails at once after a burst, or
// if the group is twice as fast as the replica.
func (now progress) keepsUp(then progress) bool {
	return now.reaches(then.committed) && behind(now.Last, now.committed) <= max(behind(then.Last, now.Last), shortBacklog)
}

// Review returns the view in which the replicas of slow members have caught up if they keep up. The
// view is from a poll with the given reports, start and end.
func (p *Pace) Review(v View, reports map[string]Report, began, ended time.Time) View {
	now := pastPoll{began, slowReplicas(v, reports)}
	then, known := p.remember(now, ended)
	if !known {
		return v
	}
	v.Groups = slices.Clone(v.Groups)
	for i, g := range v.Groups {
		v.Groups[i].Trailing = slices.DeleteFunc(slices.Clone(g.Trailing), func(id string) bool {
			before, wasSlow := then.replicas[replicaID{g.ID, id}]
			after, slow := now.replicas[replicaID{g.ID, id}]
			return wasSlow && slow && after.keepsUp(before)
		})
	}
	return v
}

// remember records a poll, and returns the oldest earlier one within paceWindow of its end.
func (p *Pace) remember(now pastPoll, ended time.Time) (oldest pastPoll, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.polls = slices.DeleteFunc(p.polls, func(old pastPoll) bool { return ended.Sub(old.began) > paceWindow })
	if len(now.replicas) == 0 {
		return pastPoll{}, false
	}
	if n := len(p.polls); n == 0 || now.began.Sub(p.polls[n-1].began) >= paceWindow/paceSamples {
		p.polls = append(p.polls, now)
	}
	return p.polls[0], p.polls[0].began.Before(now.began)
}

// slowReplicas returns the progress of the members that are slow, but store entries.
func slowReplicas(v View, reports map[string]Report) map[replicaID]progress {
	replicas := map[replicaID]progress{}
	for id, r := range reports {
		if r.Health.Slow == "" || !r.Health.Dependable() {
			continue
		}
		for _, l := range r.Logs {
			if int(l.Group) < len(v.Groups) && v.Groups[l.Group].reported(id) {
				replicas[replicaID{l.Group, id}] = progress{l, v.Groups[l.Group].Committed}
			}
		}
	}
	return replicas
}
