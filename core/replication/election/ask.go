package election

import (
	"context"
	"slices"
	"time"

	"ursula/core/base/ask"
)

// answerTimeout bounds the question to other members. Those that run answer at once.
const answerTimeout = 250 * time.Millisecond

// agreed returns the groups that have lost their leader in the eyes of most of their voters.
// A missing answer counts as an objection.
func (e *Elections) agreed(ctx context.Context, f Failure) []Replica {
	lost := slices.DeleteFunc(slices.Clone(e.Replicas()), func(r Replica) bool { return !f.concerns(r) })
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
