package election

import (
	"context"
	"slices"
	"time"
)

// Failure is the reason of a failover election: the leader of some groups has failed, or,
// with "", none is known. A replica that has heard from the leader within Silence does not
// campaign.
type Failure struct {
	Leader  string
	Silence time.Duration
}

const (
	// quiet is how long no group may get a leader until the turn of the next candidate.
	quiet = 200 * time.Millisecond
	// campaigns bounds the elections that a node has under way: each makes every voter
	// write.
	campaigns = 64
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
		if c.of == 2 {
			defer c.Compete()()
		}
	}
	for turn := 0; turn < turns && len(left) > 0 && ctx.Err() == nil; turn++ {
		mine := slices.DeleteFunc(slices.Clone(left), func(c candidate) bool { return c.turn != turn })
		for some := range slices.Chunk(mine, campaigns) {
			for _, c := range f.without(some) {
				c.Campaign()
			}
			f.await(ctx, some)
		}
		left = f.await(ctx, left)
	}
}

// concerns reports whether a group has lost its leader, as far as this node knows.
func (f Failure) concerns(r Replica) bool {
	id, _ := r.Leader()
	return id == "" || id == f.Leader && r.Silence() >= f.Silence
}

// candidate is the replica of a group without a leader.
type candidate struct {
	Replica
	turn, of int // this node's place among the voters that are left
}

// candidates returns the replicas with a vote in groups without a leader, and the greatest
// number of turns.
func (f Failure) candidates(self string, groups []Replica) (list []candidate, turns int) {
	for _, r := range groups {
		if !f.concerns(r) {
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
	left := f.without(list)
	timer := time.NewTimer(quiet)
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
		left = f.without(left)
		if len(left) < before {
			timer.Reset(quiet)
		} else if still {
			break
		}
	}
	return left
}

// without returns the candidates whose groups have no leader.
func (f Failure) without(list []candidate) []candidate {
	return slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return !f.concerns(c) })
}
