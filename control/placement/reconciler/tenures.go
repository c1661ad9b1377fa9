package reconciler

import (
	"context"
	"sync"
	"time"

	"ursula/control/placement"
)

// Probation decides which members are on probation. Its methods do not block.
type Probation interface {
	// NotKept reports that this node has lost a leadership that it had not tried to transfer.
	NotKept()
	// NotTaken reports that this node has transferred a leadership to a member, but another one was
	// elected.
	NotTaken(member string)
	// Review completes the health that another member has reported by what this node has seen of
	// that member.
	Review(member string, reported placement.Health) placement.Health
}

// transferWindow is how long after a transfer the next election of the group counts as its outcome.
const transferWindow = 15 * time.Second

// tenures tracks how each leadership of this node ends. Raft's result of a transfer does not show
// that, because it succeeds as soon as the leader is deposed. Nor does the current leader, because
// a successor may pass the group on between two rounds.
type tenures struct {
	mu     sync.Mutex
	groups map[uint32]tenure
}

type tenure struct {
	term    uint64 // 0 if the transfer began before a round saw the leadership
	target  string // target of the latest transfer
	offered time.Time
}

// offer records that a transfer begins.
func (t *tenures) offer(group uint32, to string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.groups[group] = tenure{t.groups[group].term, to, now}
}

// observe returns what has failed since its last call: whether a leadership was lost, and who has
// not taken one.
func (t *tenures) observe(self string, own []placement.Replica, now time.Time) (lost bool, refusers []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := make(map[uint32]tenure, len(t.groups))
	for _, r := range own {
		held := t.groups[r.Group]
		leads := r.Leads && r.Leader == self // Leads outlasts its term for a moment
		elected := leads && r.Term > held.term || r.Leader != "" && r.Leader != self
		if held.term != 0 && elected {
			switch {
			case now.Sub(held.offered) >= transferWindow:
				lost = lost || r.Successor != self
			case r.Successor != held.target:
				refusers = append(refusers, held.target)
			}
			held = tenure{}
		}
		if leads {
			held.term = r.Term
		}
		if held.term != 0 {
			next[r.Group] = held
		}
	}
	t.groups = next
	return lost, refusers
}

// Transfer hands the leadership of a group to a member. All transfers must use it, or they count as
// lost leaderships.
func (k *Reconciler) Transfer(ctx context.Context, group uint32, to string) error {
	k.tenures.offer(group, to, time.Now())
	return k.Groups.Transfer(ctx, group, to)
}

// mover executes the moves, and its transfers through Reconciler.Transfer.
type mover struct {
	placement.Mover
	k *Reconciler
}

// Transfer implements placement.Mover.
func (m mover) Transfer(ctx context.Context, group uint32, to string) error {
	return m.k.Transfer(ctx, group, to)
}

// reportLeaderships reports failed leaderships to Probation. It exempts a target that has begun to
// stop or drain.
func (k *Reconciler) reportLeaderships(own []placement.Replica, v placement.View) {
	lost, refusers := k.tenures.observe(k.Self, own, time.Now())
	if k.Probation == nil {
		return
	}
	if lost {
		k.Probation.NotKept()
	}
	for _, id := range refusers {
		if v.MayLead(id) {
			k.Probation.NotTaken(id)
		}
	}
}
