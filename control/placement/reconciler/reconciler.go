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
	"ursula/core/base/invariants"
)

// Members gives access to the stored member list and placement.
type Members interface {
	// List returns the newest member list that this node has applied, with version 0 if there is
	// none. It does not block.
	List() membership.List
	// Update changes the member list, and can be called on any node. It reads the list
	// linearizably, passes it to the callback, and stores the result. After a conflicting write it
	// tries again.
	//
	// If there is no list yet, the callback receives one with version 0. If the callback leaves the
	// version unchanged, nothing is written. An error from the callback is returned unwrapped.
	Update(ctx context.Context, change func(membership.List) (membership.List, error)) error
	// Placement and UpdatePlacement are like List and Update, for the placement.
	Placement() placement.Placement
	UpdatePlacement(ctx context.Context, change func(placement.Placement) (placement.Placement, error)) error
}

// Groups are this node's replicas.
type Groups interface {
	// View describes every local replica. It does not block.
	View() []placement.Replica
	// OpenReplica creates an empty local replica of a group, so that the group's leader can send it
	// the log. It does nothing if the replica exists.
	OpenReplica(group uint32) error
	// DropReplica deletes the local replica of a group. It first asks the group's leader for
	// permission, and fails if the leader refuses.
	DropReplica(ctx context.Context, group uint32) error
	// Slots returns this node's view of how the slots are divided among the groups. It does not
	// block.
	Slots() placement.Slots
	// Split requests that half of a group's slots move to a new group, or every slot if all is
	// true. The group's leader performs the split later. Moving every slot is meant for group 0, so
	// that it then holds only cluster metadata, such as the member list, and no streams.
	Split(ctx context.Context, group uint32, all bool) error
	placement.Mover
}

// Peers are the other members.
type Peers interface {
	// Report fetches the result of Reconciler.Report from a member.
	Report(ctx context.Context, id string) (placement.Report, error)
}

// Options configure a reconciler. Self, Members, Groups and Peers are required.
type Options struct {
	Self    string
	Members Members
	Groups  Groups
	Peers   Peers

	// First is the member list that a new cluster starts with. The reconciler stores it if the
	// cluster has no member list yet. On a node that is not an initial member, First has version 0
	// and is not used.
	First membership.List
	// Traits returns this node's properties, such as its zone and object store, for publication in
	// the member list. It must not block. If nil, the published traits are left unchanged.
	Traits func() membership.Traits
	// Directory is this node's data directory, in which the reconciler records feature versions. If
	// it is nil, the cluster's feature version is never raised.
	Directory Directory
	// Cold reports whether this node can read all cold objects, from copies on its own disk or from
	// a shared store. It must not block. If the function is nil, the node counts as having a copy
	// of every object.
	//
	// Cold must be at least as current as Groups.View. Suppose that View has reported a log entry
	// as applied, and that the entry refers to a new cold object. From then on, Cold must not
	// report the copies as complete without having checked for that object.
	Cold func() placement.Cold
	// Health returns the state of this node's disk, speed, object store and certificates. It must
	// not block. If nil, the node is healthy.
	Health func() placement.Health
	// Bill returns this node's object store usage. It must not block. It is nil for stores that do
	// not charge for requests.
	Bill func() placement.Bill
	// Volume returns the free and total space of the data directory. It must not block. If nil, the
	// space is unknown.
	Volume func() placement.Volume
	// Wanted returns the nodes that should be members, for the status only. It must not block, and
	// may be nil.
	Wanted func() []string
	// Probation puts members on probation. If nil, none is.
	Probation Probation

	// ReplaceAfter is how long a member may be unreachable before its groups are reassigned; 10 min
	// if 0.
	ReplaceAfter time.Duration

	Limits   placement.Limits // placement.DefaultLimits if zero
	PerNode  func() int       // returns placement.Input.PerNode; may be nil
	Interval time.Duration    // time between idle rounds; 1 s if 0
	PerGroup time.Duration    // raises Interval to at least PerGroup times the number of groups
	// Timeout is the time limit for fetching a member's report; a move gets 10 times as long; 1 s
	// if 0.
	Timeout time.Duration
	// Outage is how long a group may lack a reachable leader before this node is unready; 10 s if
	// 0; see longestOutage.
	Outage time.Duration
	Log    *slog.Logger // nil disables logging

	Violations *invariants.Violations // records replicas with different voters; optional
}

// Reconciler runs the reconciliation loop on one node. Its methods may be called concurrently.
type Reconciler struct {
	Options
	wake       chan struct{} // signaled to start the next round at once
	tenures    tenures
	extraPolls extraPolls
	pace       placement.Pace
	longWork   placement.LongWork // used only by round

	mu       sync.Mutex
	leaving  bool             // StepDown was called
	status   placement.Status // status as of the last round
	view     placement.View   // view as of the last round
	outage   outage           // unserved groups as of the last round
	silence  silence          // unreachable members as of the last round
	finished chan struct{}    // closed at the end of the round
}

// New returns a reconciler that does nothing until Run.
func New(o Options) *Reconciler {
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
	return &Reconciler{Options: o, wake: make(chan struct{}, 1), tenures: tenures{groups: map[uint32]tenure{}}, finished: make(chan struct{})}
}

// Run reconciles in rounds until ctx is canceled. It must be called only once.
func (k *Reconciler) Run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		progress := k.round(ctx)
		interval := k.interval(k.Status())
		next := time.Until(began.Add(interval))
		if progress {
			// Poll again soon: the next change can be planned once the reports show this round's
			// changes.
			next = interval / 50
		}
		select {
		case <-time.After(next):
		case <-k.wake:
		case <-ctx.Done():
		}
	}
}

// interval returns the time between idle rounds. It is longer in a cluster with many groups. It is
// computed from the given status, because splits add groups while the reconciler runs.
func (k *Reconciler) interval(s placement.Status) time.Duration {
	return max(k.Interval, time.Duration(len(s.Groups))*k.PerGroup)
}

// Wake starts the next round immediately. Call it when the member list, a leader or this node's
// health has changed. It never blocks.
func (k *Reconciler) Wake() { dirty.Wake(k.wake) }

// Report returns this node's report for the other members.
func (k *Reconciler) Report() placement.Report {
	// Read the view before k.report calls k.Cold, which must be at least as current (see
	// Options.Cold).
	own := k.Groups.View()
	return k.report(k.records(), own)
}

func (k *Reconciler) report(known records, own []placement.Replica) placement.Report {
	r := placement.NewReport(known.list.Version, k.OwnHealth(), k.Cold(), own)
	r.Placement, r.Unserved, r.Bill, r.Volume = known.placement.Version, k.UnservedGroups(), k.Bill(), k.Volume()
	r.Features = k.features()
	return r
}

// OwnHealth returns Options.Health, completed by what the reconciler knows. It does not block.
func (k *Reconciler) OwnHealth() placement.Health {
	h := k.Health()
	h.CutOff = k.Unserved() != ""
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.leaving {
		h.Unfit = placement.Stopping
	}
	return h
}

// Status describes the cluster as this node saw it in its last round. The caller
// must not modify it.
func (k *Reconciler) Status() placement.Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.status
}

// records holds the desired state of the cluster, as far as this node knows it.
type records struct {
	list      membership.List
	placement placement.Placement
}

func (k *Reconciler) records() records { return records{k.Members.List(), k.Members.Placement()} }

// upToDate reports whether no member knows a newer member list or placement.
func (r records) upToDate(reports map[string]placement.Report) bool {
	for _, report := range reports {
		if report.MemberList > r.list.Version || report.Placement > r.placement.Version {
			return false
		}
	}
	return true
}

// agreed reports whether the cluster agrees on the member list and placement in r. Both of these
// must hold:
//   - no member knows a newer member list or placement;
//   - every group leader uses exactly the versions in r.
//
// While the result is false, the Raft configurations that the leaders report may still change, so
// no decision may rely on them. For example, a leader with an older member list could add a removed
// member back to its group.
func (r records) agreed(reports map[string]placement.Report) bool {
	for _, report := range reports {
		if len(report.Led) > 0 && (report.MemberList != r.list.Version || report.Placement != r.placement.Version) {
			return false
		}
	}
	return r.upToDate(reports)
}

// round polls the members once and acts on the result. It returns true if it changed anything. The
// next round should then start soon.
func (k *Reconciler) round(ctx context.Context) (progress bool) {
	// These must be read before the reports are fetched; see placement.Assemble.
	own, slots, known := k.Groups.View(), k.Groups.Slots(), k.records()
	if known.list.Version == 0 {
		return k.bootstrap(ctx, own)
	}
	began := time.Now()
	reports := k.collect(ctx, own, known)
	view := placement.Assemble(known.list, slots, own, reports)
	view.Placement = known.placement
	k.watch(own, view, reports)
	k.reportLeaderships(own, view)
	view = k.awaitTrailing(ctx, view, began, reports, k.canStepDown)
	k.longWork.Observe(view.Groups, began)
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

// collect requests all members' reports concurrently. The result omits members that do not answer
// in time.
//
// It skips members whose data directory id is not in the member list yet. Without that id, nothing
// would prove that the node which answers is really that member.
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
		if k.Probation != nil {
			report.Health = k.Probation.Review(id, report.Health)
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

// execute runs the moves concurrently. That is safe because each move is for a different group, and
// placement.Limits bounds their number. A failed move is not retried here: the reconciler's next
// round plans it again.
func (k *Reconciler) execute(ctx context.Context, moves []placement.Move) (progress bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	var all errgroup.Group
	done := make([]bool, len(moves))
	for i, m := range moves {
		all.Go(func() error {
			if err := m.Do(ctx, mover{k.Groups, k}); err != nil {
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
	status := placement.Summarize(r, v)
	if k.Wanted != nil {
		status.Absent = status.NonMembers(k.Wanted())
	}
	for i, m := range status.Members {
		status.Members[i].Features = reports[m.ID].Features
	}
	for _, m := range moves {
		status.Moves = append(status.Moves, m.String())
	}
	k.mu.Lock()
	before := k.view
	k.status, k.view = status, v
	k.mu.Unlock()
	k.reportMismatches(before, v)
}

// reportMismatches reports the groups whose replicas had different voters in two consecutive
// rounds. One is no proof, because a report is not read at one instant.
func (k *Reconciler) reportMismatches(before, now placement.View) {
	for i, g := range now.Groups[:min(len(now.Groups), len(before.Groups))] {
		if len(g.Mismatched) > 0 && len(before.Groups[i].Mismatched) > 0 {
			k.Violations.Report(invariants.VotersDiffer, "group", g.ID, "leader", g.Leader, "others", g.Mismatched)
		}
	}
}

// finish ends a round. It empties the status's list of moves, because the round's moves are no
// longer running. It also wakes the goroutines that wait for the end of the round.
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

// silence tracks how long each member has been unreachable from this node.
type silence struct {
	since  map[string]time.Time
	polled time.Time
}

// observe records which members were unreachable in this round. It sets Gone on those that have
// been unreachable for at least limit. If more than maxGap has passed since the previous call, all
// timers restart, because a member may have been reachable in between.
func (s *silence) observe(members []placement.Member, now time.Time, limit, maxGap time.Duration) {
	if now.Sub(s.polled) > maxGap {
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
