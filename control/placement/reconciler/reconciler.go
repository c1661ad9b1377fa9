package reconciler

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/ask"
	"ursula/core/base/dirty"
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
	View() []placement.Replica
	// OpenReplica opens an empty replica, which the group's leader fills. It does nothing if there is one.
	OpenReplica(group uint32) error
	// DropReplica gives a replica up, unless the group's leader objects.
	DropReplica(ctx context.Context, group uint32) error
	// Slots says how the groups divide the slots, as far as this node knows. It does not wait.
	Slots() placement.Slots
	// Split has a group give half of its slots to a new one, or all of them. The group's leader does so later.
	Split(ctx context.Context, group uint32, all bool) error
	placement.Mover
}

// Peers are the other members.
type Peers interface {
	// Report returns what a member tells about itself, as its reconciler's Report.
	Report(ctx context.Context, id string) (placement.Report, error)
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
	// Directory records feature versions. Nil keeps the cluster at its version.
	Directory Directory
	// Unfit returns why this node must not lead, such as a full disk, and "" if it
	// may. It does not wait. Nil is always fit.
	Unfit func() string
	// Cold returns how far this node's copies of cold objects are, as of all that
	// Groups has shown before. It does not wait. Nil has all of them always.
	Cold func() placement.Cold
	// Health returns the state of this node's object store and certificates. It does not wait. Nil reports none.
	Health func() placement.Health
	// Bill returns what this node has asked of an object store that charges for it. It does
	// not wait. Nil is for other stores.
	Bill func() placement.Bill
	// Volume returns the room of this node's data directory. It does not wait. Nil does not know.
	Volume func() placement.Volume

	ReplaceAfter time.Duration // for which a member is silent until others get its groups; 10 min if 0

	Limits   placement.Limits // placement.DefaultLimits if zero
	PerNode  int              // see placement.Input
	Interval time.Duration    // between rounds when nothing happens; 1 s if 0
	PerGroup time.Duration    // the same for each group of the cluster, if that is longer
	Timeout  time.Duration    // for a report, and for a move; 1 s and 10 times that if 0
	Outage   time.Duration    // without a leader until this node cannot serve a group; 10 s if 0, and at least four intervals
	Log      *slog.Logger     // nil discards
}

// Reconciler is the loop of one node. Methods may be called concurrently.
type Reconciler struct {
	Options
	wake chan struct{} // holds a token when a round is due

	mu       sync.Mutex
	leaving  bool             // StepDown was called
	status   placement.Status // of the last round
	view     placement.View   // the same
	outage   outage           // as of the last round
	silence  silence          // the same
	finished chan struct{}    // closed at the end of the round
}

// New returns a reconciler that does nothing until Run.
func New(o Options) *Reconciler {
	if o.Unfit == nil {
		o.Unfit = func() string { return "" }
	}
	if o.Cold == nil {
		o.Cold = func() placement.Cold { return placement.Cold{} }
	}
	if o.Health == nil {
		o.Health = func() placement.Health { return placement.Health{} }
	}
	if o.Bill == nil {
		o.Bill = func() placement.Bill { return placement.Bill{} }
	}
	if o.Volume == nil {
		o.Volume = func() placement.Volume { return placement.Volume{} }
	}
	if o.ReplaceAfter == 0 {
		o.ReplaceAfter = 10 * time.Minute
	}
	if o.Limits == (placement.Limits{}) {
		o.Limits = placement.DefaultLimits()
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
func (k *Reconciler) interval(s placement.Status) time.Duration {
	return max(k.Interval, time.Duration(len(s.Groups))*k.PerGroup)
}

// Wake makes the next round begin at once: the member list, a leader or the fitness of
// this node has changed. It never waits.
func (k *Reconciler) Wake() { dirty.Wake(k.wake) }

// Report is what this node tells the others about itself.
func (k *Reconciler) Report() placement.Report {
	own := k.Groups.View() // before the cold objects: what is applied there has been told here
	return k.report(k.records(), own)
}

func (k *Reconciler) report(known records, own []placement.Replica) placement.Report {
	r := placement.NewReport(known.list.Version, k.unfit(), k.Cold(), own)
	r.Placement, r.Unserved, r.Bill, r.Volume = known.placement.Version, k.UnservedGroups(), k.Bill(), k.Volume()
	r.Health, r.Features = k.Health(), k.features()
	return r
}

// Status describes the cluster as this node saw it in its last round. The caller
// must not modify it.
func (k *Reconciler) Status() placement.Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.status
}

// records are what the cluster wants, as far as this node knows.
type records struct {
	list      membership.List
	placement placement.Placement
}

func (k *Reconciler) records() records { return records{k.Members.List(), k.Members.Placement()} }

// upToDate says that nobody knows a newer version.
func (r records) upToDate(reports map[string]placement.Report) bool {
	for _, report := range reports {
		if report.MemberList > r.list.Version || report.Placement > r.placement.Version {
			return false
		}
	}
	return true
}

// agreed says that all who lead go by these very versions. What their groups have reached
// then stays so: nobody adds anew what is not wanted any more.
func (r records) agreed(reports map[string]placement.Report) bool {
	for _, report := range reports {
		if len(report.Led) > 0 && (report.MemberList != r.list.Version || report.Placement != r.placement.Version) {
			return false
		}
	}
	return r.upToDate(reports)
}

// round looks once and does what is to be done. It says whether something was
// done, so that there may be more to do at once.
func (k *Reconciler) round(ctx context.Context) (progress bool) {
	own, slots, known := k.Groups.View(), k.Groups.Slots(), k.records() // before the reports: see placement.Assemble
	if known.list.Version == 0 {
		return k.bootstrap(ctx, own)
	}
	reports := k.collect(ctx, own, known)
	view := placement.Assemble(known.list, slots, own, reports)
	view.Placement = known.placement
	k.watch(own, view, reports)
	var mine []placement.Move
	if known.upToDate(reports) {
		mine = k.mine(placement.Moves(view, k.Limits))
		progress = k.reconcileReplicas(ctx, known, own, view)
	}
	k.publishStatus(known.list, view, reports, mine)
	progress = k.execute(ctx, mine) || progress
	progress = k.updateTraits(ctx, known.list) || progress
	progress = k.raiseFeatureVersion(ctx, known.list, reports, leads(own, 0)) || progress
	if leads(own, 0) && known.agreed(reports) {
		progress = k.reconcileMembers(ctx, known.list, view) || k.reconcileSplits(ctx, known, view) || k.reconcilePlacement(ctx, known, view) || progress
	}
	k.finish()
	return progress
}

// collect asks all members at once. A member that does not answer in time is
// missing, and so is one of whom no disk is known: a node that answers in its
// place is not the one that is to come.
func (k *Reconciler) collect(ctx context.Context, own []placement.Replica, r records) map[string]placement.Report {
	self := k.report(r, own)
	var ids []string
	for _, m := range r.list.Members {
		if m.ID != k.Self && m.Disk != "" {
			ids = append(ids, m.ID)
		}
	}
	reports := ask.All(ctx, k.Timeout, ids, func(ctx context.Context, id string) (placement.Report, error) {
		report, err := k.Peers.Report(ctx, id)
		if err != nil {
			k.Log.Debug("member does not report", "member", id, "error", err)
		}
		return report, err
	})
	reports[k.Self] = self
	return reports
}

func (k *Reconciler) mine(moves []placement.Move) (mine []placement.Move) {
	for _, m := range moves {
		if m.Leader == k.Self {
			mine = append(mine, m)
		}
	}
	return mine
}

// execute makes the moves, which are of different groups and few by the limits
// of the plan, at the same time. A move that fails shows in the next view.
func (k *Reconciler) execute(ctx context.Context, moves []placement.Move) (progress bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	var all errgroup.Group
	done := make([]bool, len(moves))
	for i, m := range moves {
		all.Go(func() error {
			if err := m.Do(ctx, k.Groups); err != nil {
				k.Log.Warn("move failed; it is planned anew", "error", err)
				return nil
			}
			k.Log.Info("moved", "group", m.Group, "move", m.Kind, "member", m.Member, "why", m.Why)
			done[i] = true
			return nil
		})
	}
	_ = all.Wait()
	for _, d := range done {
		progress = progress || d
	}
	return progress
}

func (k *Reconciler) publishStatus(r membership.List, v placement.View, reports map[string]placement.Report, moves []placement.Move) {
	status := placement.Summarize(r, v, k.Limits)
	for i, m := range status.Members {
		status.Members[i].Features = reports[m.ID].Features
	}
	for _, m := range moves {
		status.Moves = append(status.Moves, m.String())
	}
	k.mu.Lock()
	k.status, k.view = status, v
	k.mu.Unlock()
}

// finish tells those who wait for the end of a round, in which all moves were made.
func (k *Reconciler) finish() {
	k.mu.Lock()
	k.status.Moves = []string{}
	close(k.finished)
	k.finished = make(chan struct{})
	k.mu.Unlock()
}

func leads(own []placement.Replica, group uint32) bool {
	for _, r := range own {
		if r.Group == group {
			return r.Leads
		}
	}
	return false
}

// silence is since when members have not answered this node.
type silence struct {
	since  map[string]time.Time
	polled time.Time
}

// observe takes over what a round has seen, and marks the members that have been silent for most. As with
// an outage, a member was not seen to be silent during a pause that is longer than gap.
func (s *silence) observe(members []placement.Member, now time.Time, limit, gap time.Duration) {
	if now.Sub(s.polled) > gap {
		s.since = nil
	}
	since := make(map[string]time.Time)
	for i, m := range members {
		if m.Reachable {
			continue
		}
		since[m.ID] = now
		if before, ok := s.since[m.ID]; ok {
			since[m.ID] = before
		}
		members[i].Gone = now.Sub(since[m.ID]) >= limit
	}
	s.since, s.polled = since, now
}
