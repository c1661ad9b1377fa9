package reconciler

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/placement/place"
)

// Members are the records of who belongs to the cluster, and of which members are to have which groups.
type Members interface {
	// List returns the newest member list that this node has applied, of version 0
	// when there is none. It does not wait.
	List() membership.List
	// Update reads the member list, linearizably, and replaces it by what change makes
	// of it, again when somebody else was faster; an unchanged version writes
	// nothing. change is given version 0 when there is none, and its error is
	// returned as it is. It works from any node.
	Update(ctx context.Context, change func(membership.List) (membership.List, error)) error
	// Placement and UpdatePlacement are the same for the placement.
	Placement() placement.Placement
	UpdatePlacement(ctx context.Context, change func(placement.Placement) (placement.Placement, error)) error
}

// Groups are this node's replicas.
type Groups interface {
	// View describes every replica. It does not wait.
	View() []place.Replica
	// OpenReplica opens an empty replica, which the group's leader fills. It does nothing if there is one.
	OpenReplica(group uint32) error
	// DropReplica gives a replica up, unless the group's leader objects.
	DropReplica(ctx context.Context, group uint32) error
	// Slots says how the groups divide the slots, as far as this node knows. It does not wait.
	Slots() place.Slots
	// Split has a group give half of its slots to a new one, or all of them. The group's leader does so later.
	Split(ctx context.Context, group uint32, all bool) error
	place.Mover
}

// Peers are the other members.
type Peers interface {
	// Report returns what a member tells about itself, as its reconciler's Report.
	Report(ctx context.Context, id string) (place.Report, error)
}

// Options configure a reconciler. Self and the ports must be given.
type Options struct {
	Self    string
	Members Members
	Groups  Groups
	Peers   Peers

	// First is the member list of a founder's cluster, to be written when there is
	// none; of version 0 on other nodes.
	First membership.List
	// Traits returns what this node is to say of itself in the member list. It does not wait. Nil
	// leaves what is there.
	Traits func() membership.Traits
	// Unfit returns why this node must not lead, such as a full disk, and "" if it
	// may. It does not wait. Nil is always fit.
	Unfit func() string
	// Cold returns how far this node's copies of cold objects are, as of all that
	// Groups has shown before. It does not wait. Nil has all of them always.
	Cold func() place.Cold
	// Health returns the state of this node's object store and certificates. It does not wait. Nil reports none.
	Health func() place.Health
	// Bill returns what this node has asked of an object store that charges for it. It does
	// not wait. Nil is for other stores.
	Bill func() place.Bill
	// Volume returns the room of this node's data directory. It does not wait. Nil does not know.
	Volume func() place.Volume

	ReplaceAfter time.Duration // for which a member is silent until others get its groups; 10 min if 0

	Limits   place.Limits  // place.DefaultLimits if zero
	Interval time.Duration // between rounds when nothing happens; 1 s if 0
	PerGroup time.Duration // the same for each group of the cluster, if that is longer
	Timeout  time.Duration // for a report, and for a move; 1 s and 10 times that if 0
	Outage   time.Duration // without a leader until this node cannot serve a group; 10 s if 0, and at least four intervals
	Log      *slog.Logger  // nil discards
}

// Reconciler is the loop of one node. Methods may be called concurrently.
type Reconciler struct {
	Options
	wake chan struct{} // holds a token when a round is due

	mu       sync.Mutex
	leaving  bool          // StepDown was called
	status   place.Status  // of the last round
	outage   outage        // as of the last round
	silence  silence       // the same
	finished chan struct{} // closed at the end of the round
}

// New returns a reconciler that does nothing until Run.
func New(o Options) *Reconciler {
	if o.Unfit == nil {
		o.Unfit = func() string { return "" }
	}
	if o.Cold == nil {
		o.Cold = func() place.Cold { return place.Cold{} }
	}
	if o.Health == nil {
		o.Health = func() place.Health { return place.Health{} }
	}
	if o.Bill == nil {
		o.Bill = func() place.Bill { return place.Bill{} }
	}
	if o.Volume == nil {
		o.Volume = func() place.Volume { return place.Volume{} }
	}
	if o.ReplaceAfter == 0 {
		o.ReplaceAfter = 10 * time.Minute
	}
	if o.Limits == (place.Limits{}) {
		o.Limits = place.DefaultLimits()
	}
	if o.Interval == 0 {
		o.Interval = time.Second
	}
	if o.Timeout == 0 {
		o.Timeout = time.Second
	}
	if o.Outage == 0 {
		o.Outage = 10 * time.Second
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Reconciler{Options: o, wake: make(chan struct{}, 1), finished: make(chan struct{})}
}

// Run keeps the groups until ctx ends. It is called once.
func (k *Reconciler) Run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		progress := k.round(ctx)
		interval := k.interval(k.Status())
		next := time.Until(began.Add(interval))
		if progress { // one step makes the next one possible, once the replicas show it
			next = interval / 50
		}
		select {
		case <-time.After(next):
		case <-k.wake:
		case <-ctx.Done():
		}
	}
}

// interval follows the number of groups, because splits make more.
func (k *Reconciler) interval(s place.Status) time.Duration {
	return max(k.Interval, time.Duration(len(s.Groups))*k.PerGroup)
}

// Wake makes the next round begin at once: the member list, a leader or the fitness of
// this node has changed. It never waits.
func (k *Reconciler) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Report is what this node tells the others about itself.
func (k *Reconciler) Report() place.Report {
	own := k.Groups.View() // before the cold objects: what is applied there has been told here
	return k.report(k.records(), own)
}

func (k *Reconciler) report(known records, own []place.Replica) place.Report {
	r := place.NewReport(known.list.Version, k.unfit(), k.Cold(), own)
	r.Placement, r.Unserved, r.Bill, r.Volume = known.placement.Version, k.UnservedGroups(), k.Bill(), k.Volume()
	r.Health = k.Health()
	return r
}

// Status describes the cluster as this node saw it in its last round. The caller
// must not modify it.
func (k *Reconciler) Status() place.Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.status
}
