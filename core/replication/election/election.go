// Package election runs failover elections. It replaces a group's leader as soon as the leader is
// known to have failed, instead of waiting for Raft's long election timeout.
//
// Four events start a failover election:
//   - A member's process has exited (Ended). The groups that it led need no further check.
//   - A member is silent. Either the failure detector reports that (Suspect), or a local replica
//     has not heard from that member, its leader, for the election timeout (Silent). Other members
//     must confirm the silence first, because this node may be the one that was paused or
//     partitioned, and must not depose a leader that all others follow.
//   - A member has resigned because its disk is stalled (Resigned). It then sends no heartbeats in
//     the groups that can do without it. The other members confirm that silence too, but it can be
//     short.
//   - This node has started, and knows no leader of some groups. Here too, other members must first
//     confirm that they do not hear from a leader.
//
// An election is safe at any time. A needless one causes a short pause, but never loses an
// acknowledged write.
//
// The package knows nothing about Raft or the transport.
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
	// Leader returns the id of the leader that the replica knows, or "" for none, and a channel
	// that is closed when the leader changes.
	Leader() (id string, changed <-chan struct{})
	// Silence returns the time since the replica last received a message from a leader.
	Silence() time.Duration
	Voters() []string
	// Campaign makes the replica start a Raft election, if it is a follower and no other candidate
	// is about to win.
	Campaign()
	// Compete makes the replica start its own election as soon as it gets a vote request from a
	// candidate with a less up-to-date log, or splits the votes with another. The replica keeps
	// doing so until the returned function is called.
	Compete() (end func())
}

// Options configures Elections. All fields are required.
type Options struct {
	Self     string           // id of this node
	Replicas func() []Replica // returns this node's replicas
	// Hears asks the given peer, for each of the groups, whether the peer is the leader or has
	// heard from the leader within the given duration.
	Hears func(ctx context.Context, peer string, within time.Duration, groups []uint32) ([]bool, error)
	// Timeout is how long a leader must be silent before Raft starts an election. Contact is the
	// longest normal interval between two messages from a leader.
	Timeout, Contact time.Duration
}

// Elections runs the failover elections of one node. Methods may be called concurrently.
type Elections struct {
	Options
	silent, resigned *dirty.Set[string]
}

// New returns the Elections of a node. The caller must call Run.
func New(o Options) *Elections {
	return &Elections{Options: o, silent: dirty.NewSet[string](), resigned: dirty.NewSet[string]()}
}

// startDelay gives the nodes of a starting cluster time to connect to each other.
const startDelay = 250 * time.Millisecond

// Run starts failover elections until ctx ends. It does so on two occasions:
//   - Once after startup, for the groups without a known leader. Run first gives existing leaders
//     time to contact this node.
//   - After each call of the method Silent or Resigned, to replace the leader that the call named
//     (see Suspect).
func (e *Elections) Run(ctx context.Context) {
	started := time.After(e.Contact + startDelay)
	for {
		select {
		case <-started:
			e.Suspect(ctx, "", e.Timeout)
		case <-e.silent.Kicked():
			for id := range e.silent.Take() {
				// One group has not heard from this leader for the whole election timeout. The
				// leader sends each group's heartbeats at a different moment, so its other groups
				// may have heard from it up to one heartbeat interval (e.Contact) more recently.
				// Subtract that interval from the required silence, so that those groups get a new
				// leader too.
				e.Suspect(ctx, id, e.Timeout-e.Contact)
			}
		case <-e.resigned.Kicked():
			for id := range e.resigned.Take() {
				// Once no replica follows it any more, further campaigns would only disturb the
				// elections in progress.
				if slices.ContainsFunc(e.Replicas(), func(r Replica) bool {
					leader, _ := r.Leader()
					return leader == id && r.Silence() >= e.Contact
				}) {
					e.Suspect(ctx, id, e.Contact)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

// Resigned reports that a member has given up leaderships without transferring them. Call it
// repeatedly for as long as the member says so. It never blocks.
func (e *Elections) Resigned(leader string) { e.resigned.Mark(leader) }

// Silent reports that the given leader may have failed. A replica on this node calls it when it has
// not heard from that leader for the election timeout (Options.Timeout). If a majority of the
// voters confirms the silence, Run then elects new leaders for all groups that the silent node
// leads (see Suspect). This is faster than waiting for each group's randomized Raft timer, which
// can take up to three times the timeout. Silent never blocks.
func (e *Elections) Silent(leader string) { e.silent.Mark(leader) }

// Ended elects new leaders for the groups of a member whose process has exited. Where this node
// knows no leader, other members must confirm that there is none, because a slow replica learns
// late of a healthy one.
func (e *Elections) Ended(ctx context.Context, id string) {
	led := slices.DeleteFunc(slices.Clone(e.Replicas()), func(r Replica) bool {
		leader, _ := r.Leader()
		return leader != id
	})
	Failure{Leader: id}.Elect(ctx, e.Self, append(led, e.agreed(ctx, Failure{Silence: e.Contact})...))
}

// Suspect handles a suspicion that the member with the given id has failed. It elects a new leader
// for each group for which both of these hold:
//   - The suspected member leads the group, or the group has no known leader.
//   - A majority of the group's voters has not heard from any leader for the duration "silence".
//
// Pass "" as the id to check only the groups without a known leader.
func (e *Elections) Suspect(ctx context.Context, id string, silence time.Duration) {
	f := Failure{Leader: id, Silence: silence}
	f.Elect(ctx, e.Self, e.agreed(ctx, f))
}

// Failure is the reason for a failover election.
//
// Leader is the id of the failed leader. If it is "", only groups without a known leader hold an
// election. Silence is how long a replica must have had no message from the failed leader before it
// campaigns.
type Failure struct {
	Leader  string
	Silence time.Duration
}

const (
	// turnTimeout limits a node's turn to campaign (see Failure.Elect). The turn ends when no group
	// has elected a leader for this long.
	turnTimeout = 200 * time.Millisecond
	// maxCampaigns limits a node's concurrent elections, because each one causes a disk write on
	// every voter.
	maxCampaigns = 64
)

// Elect elects a new leader for each of the given groups that needs one (see Failure.affects). It
// returns as soon as all of them have a leader, all turns are over, or ctx has ended.
//
// The surviving voters of a group campaign in turns, which avoids split votes. Their order differs
// by group, which spreads the leaderships over the nodes. A turn has no fixed length, because
// elections are slow when many run at once or the host is overloaded. Instead, a turn ends when no
// group has elected a leader for turnTimeout.
//
// If only two voters survive, the one whose log is behind cannot win. If that voter campaigns
// first, the other voter does not wait for its own turn. It campaigns as soon as it gets the vote
// request. The voters learn of the failure at different times, so both may campaign in one term.
// Then one of them campaigns again at once.
func (f Failure) Elect(ctx context.Context, self string, groups []Replica) {
	left, turns := f.candidates(self, groups)
	for _, c := range left {
		if c.survivors == 2 {
			// The other voter's turn may be just beginning.
			defer time.AfterFunc(turnTimeout, c.Compete())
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

// affects reports whether r's group needs a new leader, as far as this node knows. That is the case
// if r knows no leader. It is also the case if r's leader is the failed node, and has been silent
// for at least f.Silence.
func (f Failure) affects(r Replica) bool {
	id, _ := r.Leader()
	return id == "" || id == f.Leader && r.Silence() >= f.Silence
}

// candidate is this node's replica of a group that needs a new leader.
type candidate struct {
	Replica
	turn, survivors int // this node's place in the campaign order; number of surviving voters
}

// candidates selects the groups in which this node should campaign: those that need a new leader,
// and in which this node is a voter.
//
// It also returns the number of turns that Elect needs. Each surviving voter of a group gets one
// turn to campaign, so this is the largest number of surviving voters in any selected group.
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

// await waits until all the given groups have a leader, and gives up when there is no progress for
// turnTimeout. Each group that elects a leader restarts that timeout. await returns the groups that
// still have no leader.
func (f Failure) await(ctx context.Context, list []candidate) []candidate {
	left := f.leaderless(list)
	timer := time.NewTimer(turnTimeout)
	defer timer.Stop()
	for len(left) > 0 && ctx.Err() == nil {
		before, timedOut := len(left), false
		_, changed := left[0].Leader()
		select {
		case <-changed:
		case <-timer.C:
			timedOut = true
		case <-ctx.Done():
		}
		left = f.leaderless(left)
		if len(left) < before {
			timer.Reset(turnTimeout)
		} else if timedOut {
			break
		}
	}
	return left
}

// leaderless returns the candidates whose groups still need a new leader (see Failure.affects).
func (f Failure) leaderless(list []candidate) []candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return !f.affects(c) })
}

// answerTimeout is how long this node waits for another member to respond to Options.Hears. It can
// be short, because a running member responds at once.
const answerTimeout = 250 * time.Millisecond

// agreed returns the groups in which a majority of voters has lost contact with the leader. A voter
// that does not respond is assumed to still have contact.
func (e *Elections) agreed(ctx context.Context, f Failure) []Replica {
	lost := slices.DeleteFunc(slices.Clone(e.Replicas()), func(r Replica) bool { return !f.affects(r) })
	if len(lost) == 0 {
		return nil
	}
	heard := e.ask(ctx, f, lost)
	agreed := make([]Replica, 0, len(lost))
	for i, r := range lost {
		voters := r.Voters()
		agree := 1 // counts this node; if it is not a voter, it does not campaign anyway
		for _, voter := range voters {
			if hears, answered := heard[voter]; answered && !hears[i] {
				agree++
			}
		}
		if agree > len(voters)/2 {
			agreed = append(agreed, r)
		}
	}
	return agreed
}

// ask asks other nodes whether they still hear from the leaders of the given replicas' groups (see
// Options.Hears). It asks all voters of these groups, except this node and the failed leader. The
// result maps a node's id to its responses, in the order of the replicas.
//
// Every node is asked about all of the groups. So the caller must ignore a node's response for a
// group in which that node is not a voter.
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
