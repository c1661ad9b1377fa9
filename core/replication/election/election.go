// Package election holds failover elections: it gives groups another leader as soon as
// theirs is known to have failed, where Raft's own timers would wait for a long silence.
//
// Three events lead to one. The process of a member has ended (Ended): nothing is left to
// find out. A member is silent (Suspect), as the failure detector says or the first group
// whose timer ended: other members are asked first, for this node may be the one that hung
// or is cut off, and would unseat a leader that all others follow. A node has started, and
// knows no leader of some groups: the others are asked in the same way.
//
// An election is safe at any time. One for nothing costs a moment, and never an
// acknowledged write.
//
// The package does not know Raft, or how nodes talk.
package election

import (
	"context"
	"slices"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/dirty"
)

// Replica is this node's replica of a group.
type Replica interface {
	Group() uint32
	// Leader returns the leader that the replica knows, "" for none, and a channel that is
	// closed when that has changed.
	Leader() (id string, changed <-chan struct{})
	// Silence is the time since the last message of a leader.
	Silence() time.Duration
	Voters() []string
	// Campaign makes a follower a candidate at once.
	Campaign()
	// Compete makes the replica a candidate as soon as another one asks for its vote and
	// lacks entries that it has, until end is called.
	Compete() (end func())
}

// Options are what Elections are made of. All must be given.
type Options struct {
	Self     string           // id of this node
	Replicas func() []Replica // of this node
	// Hears asks a member whether it has heard from the leaders of some groups within a
	// time, or leads them.
	Hears func(ctx context.Context, peer string, within time.Duration, groups []uint32) ([]bool, error)
	// Timeout is how long a leader must be silent until Raft elects another one, and
	// Contact how long two of its messages may be apart.
	Timeout, Contact time.Duration
}

// Elections are those of one node. Methods may be called concurrently.
type Elections struct {
	Options
	silent *dirty.Set[string]
}

// New returns elections that wait for Run.
func New(o Options) *Elections { return &Elections{Options: o, silent: dirty.NewSet[string]()} }

// startDelay lets the nodes of a cluster that starts find each other.
const startDelay = 250 * time.Millisecond

// Run elects leaders for the groups that have none once those that lead have had the time
// to say so, and then replaces the members that Silent reports, until ctx ends.
func (e *Elections) Run(ctx context.Context) {
	started := time.After(e.Contact + startDelay)
	for {
		select {
		case <-started:
			e.Suspect(ctx, "", e.Timeout)
		case <-e.silent.Kicked():
			for id := range e.silent.Take() {
				// The last message to another group may have come later by Contact.
				e.Suspect(ctx, id, e.Timeout-e.Contact)
			}
		case <-ctx.Done():
			return
		}
	}
}

// Silent says that a group has not heard from its leader for Timeout. Left to itself each
// group looks at random moments, up to three times as late. It never waits.
func (e *Elections) Silent(leader string) { e.silent.Mark(leader) }

// Ended replaces a member whose process has ended as the leader of its groups.
func (e *Elections) Ended(ctx context.Context, id string) {
	Failure{Leader: id}.Elect(ctx, e.Self, e.Replicas())
}

// Suspect replaces a member as the leader of those groups of which most voters have not
// heard from a leader for so long. With "" it elects a leader where none is known.
func (e *Elections) Suspect(ctx context.Context, id string, silence time.Duration) {
	f := Failure{Leader: id, Silence: silence}
	f.Elect(ctx, e.Self, e.agreed(ctx, f))
}

// Failure is the reason of a failover election: the leader of some groups has failed, or,
// with "", none is known. A replica that has heard from the leader within Silence does not
// campaign.
type Failure struct {
	Leader  string
	Silence time.Duration
}

const (
	// turnTimeout is how long no group may get a leader until the turn of the next candidate.
	turnTimeout = 200 * time.Millisecond
	// maxCampaigns bounds the elections that a node has under way: each makes every voter
	// write.
	maxCampaigns = 64
)

// Elect gives the groups another leader. It returns when all have one, every candidate has
// had its turn, or ctx has ended.
//
// The survivors take turns, the first of them another one in each group, so that they
// neither split the votes nor all fall to one. A turn is over when no group has got a leader
// for a while: many elections at once, or a starved host, take longer than one. Where two
// survive, the second does not wait for its turn if the first asks for its vote and lacks
// entries that it has: then only the second can be elected.
func (f Failure) Elect(ctx context.Context, self string, groups []Replica) {
	left, turns := f.candidates(self, groups)
	for _, c := range left {
		if c.survivors == 2 {
			defer c.Compete()()
		}
	}
	for turn := 0; turn < turns && len(left) > 0 && ctx.Err() == nil; turn++ {
		mine := slices.DeleteFunc(slices.Clone(left), func(c candidate) bool { return c.turn != turn })
		for some := range slices.Chunk(mine, maxCampaigns) {
			for _, c := range f.leaderless(some) {
				c.Campaign()
			}
			f.await(ctx, some)
		}
		left = f.await(ctx, left)
	}
}

// affects reports whether a group has lost its leader, as far as this node knows.
func (f Failure) affects(r Replica) bool {
	id, _ := r.Leader()
	return id == "" || id == f.Leader && r.Silence() >= f.Silence
}

// candidate is the replica of a group without a leader.
type candidate struct {
	Replica
	turn, survivors int // this node's place among the voters that are left
}

// candidates returns the replicas with a vote in groups without a leader, and the greatest
// number of turns.
func (f Failure) candidates(self string, groups []Replica) (list []candidate, turns int) {
	for _, r := range groups {
		if !f.affects(r) {
			continue
		}
		voters := slices.DeleteFunc(slices.Clone(r.Voters()), func(id string) bool { return id == f.Leader })
		slices.Sort(voters)
		if at := slices.Index(voters, self); at >= 0 {
			turn := (at + int(r.Group())) % len(voters)
			list, turns = append(list, candidate{r, turn, len(voters)}), max(turns, len(voters))
		}
	}
	return list, turns
}

// await returns the groups that have no leader yet, once none of them has got one for a
// while.
func (f Failure) await(ctx context.Context, list []candidate) []candidate {
	left := f.leaderless(list)
	timer := time.NewTimer(turnTimeout)
	defer timer.Stop()
	for len(left) > 0 && ctx.Err() == nil {
		before, still := len(left), false
		_, changed := left[0].Leader()
		select {
		case <-changed:
		case <-timer.C:
			still = true
		case <-ctx.Done():
		}
		left = f.leaderless(left)
		if len(left) < before {
			timer.Reset(turnTimeout)
		} else if still {
			break
		}
	}
	return left
}

// leaderless returns the candidates whose groups have no leader.
func (f Failure) leaderless(list []candidate) []candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return !f.affects(c) })
}

// answerTimeout bounds the question to other members. Those that run answer at once.
const answerTimeout = 250 * time.Millisecond

// agreed returns the groups that have lost their leader in the eyes of most of their voters.
// A missing answer counts as an objection.
func (e *Elections) agreed(ctx context.Context, f Failure) []Replica {
	lost := slices.DeleteFunc(slices.Clone(e.Replicas()), func(r Replica) bool { return !f.affects(r) })
	if len(lost) == 0 {
		return nil
	}
	heard := e.ask(ctx, f, lost)
	agreed := make([]Replica, 0, len(lost))
	for i, r := range lost {
		voters := r.Voters()
		agree := 1 // this node, which campaigns only where it has a vote
		for _, voter := range voters {
			if says, answered := heard[voter]; answered && !says[i] {
				agree++
			}
		}
		if agree > len(voters)/2 {
			agreed = append(agreed, r)
		}
	}
	return agreed
}

// ask returns the answers of the groups' other voters but the failed one, by group: whether they hear
// from its leader. One that has no replica of a group does not count there.
func (e *Elections) ask(ctx context.Context, f Failure, lost []Replica) map[string][]bool {
	groups := make([]uint32, len(lost))
	var others []string
	for i, r := range lost {
		groups[i] = r.Group()
		for _, id := range r.Voters() {
			if id != e.Self && id != f.Leader && !slices.Contains(others, id) {
				others = append(others, id)
			}
		}
	}
	return ask.All(ctx, answerTimeout, others, func(ctx context.Context, id string) ([]bool, error) {
		return e.Hears(ctx, id, f.Silence, groups)
	})
}
