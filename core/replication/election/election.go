package election

import (
	"context"
	"time"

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
