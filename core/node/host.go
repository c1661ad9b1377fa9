package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/keyed"
	"ursula/core/base/quota"
	"ursula/core/base/trace"
	"ursula/core/node/datadir"
	"ursula/core/node/replica"
	"ursula/core/node/suspect"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/memgroup"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftnode"
	"ursula/core/routing"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Host opens, drops and closes a node's replicas. Its methods may be called concurrently, but not
// while the node closes.
type Host struct {
	o         *Options
	directory *datadir.Directory
	id        datadir.NodeIdentity // the identity as it was before this start
	groups    *replica.Set
	slots     *routing.Table
	journal   *journals
	store     *objectStore
	proposer  *proposer
	indexer   *indexer
	splitter  *routing.Splitter
	notifier  *notifier
	suspects  *suspect.Tracker
	readIndex *forward.ReadIndex // nil on a standalone node
	workers   *sync.WaitGroup
	counts    *ClusterStats
	memory    *raftgroup.Memory // may be nil
	// ticker is nil on a standalone node, which has no traffic between servers to save.
	ticker *group.Ticker

	changing keyed.Mutex[uint32] // held while a group's replica opens or is dropped
	// undeleted holds, by group, each dropped replica whose snapshot may remain, so that its tables
	// remain too.
	undeleted sync.Map
}

// opening is a replica that is not in the set yet.
type opening struct {
	*observer
	raft raftgroup.Options
}

// openAtOnce limits the groups that are opened concurrently. Their first writes share the journal's
// syncs.
const openAtOnce = 64

// start opens the replicas that the node has at its start, and adds them to the set together.
func (h *Host) start(ctx context.Context) error {
	ids, err := h.initial()
	if err != nil {
		return err
	}
	var prepared, opened errgroup.Group
	prepared.SetLimit(openAtOnce)
	opened.SetLimit(openAtOnce)
	all := make([]*opening, len(ids))
	for i, id := range ids {
		prepared.Go(func() (err error) {
			all[i], err = h.prepare(id)
			return err
		})
	}
	if err := prepared.Wait(); err != nil {
		return err
	}
	if err := h.checkLogs(ctx, all); err != nil {
		return err
	}
	if h.o.Engine.Durable() && !slices.ContainsFunc(all, func(r *opening) bool { return raftgroup.NamesTables(r.raft.Logs, r.raft.Snapshots) }) {
		// Remove the tables of earlier starts, which read the same portable snapshots.
		if err := h.indexer.tables.Clean(); err != nil {
			return fmt.Errorf("stream index: %w", err)
		}
	}
	var done atomic.Int32
	// A snapshot's bytes count as hot only once all of it is loaded.
	loading := quota.NewQueue(h.o.Budgets.Reads)
	for _, r := range all {
		opened.Go(func() error {
			if r.g.Snapshots != nil {
				size := r.g.Snapshots.Size()
				_ = loading.Acquire(context.Background(), size) // it cannot fail without a deadline
				defer loading.Release(size)
			}
			r.raft.Bootstrap = h.initialVoters(r.g.ID)
			err := h.openEngine(r)
			h.o.Starting(fmt.Sprintf("opening the groups: %d of %d are open", done.Add(1), len(all)))
			return err
		})
	}
	err = opened.Wait()
	// Register the replicas even after an error, so that they get closed.
	h.register(slices.DeleteFunc(all, func(r *opening) bool { return r.g.Engine == nil })...)
	if h.journal.logs != nil {
		for _, id := range h.journal.logs.Groups() {
			if h.groups.Get(id) == nil {
				h.journal.track(id, nil)
			}
		}
	}
	return err
}

// initial returns the groups to open at startup: those that have a folder, and in a new directory
// those assigned to the node. The child of a split is left out until it has a snapshot: its initial
// state comes from its parent or from its leader.
func (h *Host) initial() (groups []uint32, err error) {
	var folders []uint32
	if h.o.Engine.Durable() {
		if folders, err = datadir.Groups(h.o.FS, h.o.Dir); err != nil {
			return nil, err
		}
	}
	for id := range uint32(h.id.Groups) {
		if _, found := slices.BinarySearch(folders, id); found || !h.inUse() && h.isAssigned(id) || h.hasWholeLog(id) {
			groups = append(groups, id)
		}
	}
	for _, id := range folders {
		if int(id) < h.id.Groups {
			continue
		}
		names, err := h.o.FS.List(datadir.GroupPath(h.o.Dir, id))
		if err != nil {
			return nil, fmt.Errorf("data directory: %w", err)
		}
		if slices.ContainsFunc(names, raftsnap.IsSnapshot) {
			groups = append(groups, id)
		}
	}
	return groups, nil
}

// hasWholeLog reports whether the journal has a group's log from its first entry on. The folder of
// such a replica may be empty, and some tools do not copy empty folders. If the replica were opened
// later, it would escape the suspicion of this start.
func (h *Host) hasWholeLog(id uint32) bool {
	logs := h.journal.logs
	if logs == nil || !slices.Contains(logs.Groups(), id) {
		return false
	}
	first, err := logs.Log(id).FirstIndex()
	return err == nil && first == 1
}

// inUse reports whether the node is a member whose directory has served before, and so decides
// which replicas it has.
func (h *Host) inUse() bool {
	return h.o.Cluster != nil && h.o.Engine.Durable() && h.id.Begun
}

// isAssigned reports whether a group is assigned to this node when it is new.
func (h *Host) isAssigned(id uint32) bool {
	c := h.o.Cluster
	if c == nil {
		return true
	}
	voters := c.InitialVoters(id)
	if len(voters) == 0 {
		voters = c.Replicas(id)
	}
	return slices.Contains(voters, h.id.NodeID)
}

// initialVoters returns the initial voters of a group, if this node bootstraps it now.
func (h *Host) initialVoters(id uint32) []string {
	c := h.o.Cluster
	switch {
	case c == nil:
		return h.id.InitialMembers
	case h.inUse():
		return nil
	}
	return c.InitialVoters(id)
}

// checkLogs lets Cluster.Check examine the directory before it votes or answers. That includes a
// first start, because the directory may be a copy that was taken before an earlier one.
func (h *Host) checkLogs(ctx context.Context, all []*opening) error {
	if c := h.o.Cluster; c == nil || c.Check == nil || !h.o.Engine.Durable() {
		return nil
	}
	ends, err := h.journal.ends()
	if err != nil {
		return err
	}
	for _, r := range all {
		ends[r.g.ID], err = raftnode.LogEnd(r.raft.Stores())
		if err != nil {
			return fmt.Errorf("group %d: %w", r.g.ID, err)
		}
	}
	return h.o.Cluster.Check(ctx, ends)
}

// LogEnds returns where the logs of all groups end, as Cluster.Check gets it.
func (h *Host) LogEnds() ([]LogEnd, error) {
	replicas := h.groups.All() // before the logs: one may open meanwhile
	ends, err := h.journal.ends()
	if err != nil {
		return nil, err
	}
	for _, g := range replicas {
		ends[g.ID] = g.Raft.LogEnd()
	}
	return ends, nil
}

// prepare opens a replica's log and snapshots, if it has them on disk. That creates its folder.
func (h *Host) prepare(id uint32) (_ *opening, err error) {
	g := h.groups.NewGroup(id)
	r := &opening{observer: &observer{notifier: h.notifier, g: g, cold: &coldGroup{g: g, store: h.store}}}
	if !h.o.Engine.Durable() {
		return r, nil
	}
	g.Snapshots, err = raftsnap.Open(h.o.FS, datadir.GroupPath(h.o.Dir, id))
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", id, err)
	}
	g.Log, g.Snapshots.Pacer = h.journal.logs.Log(id), h.o.Pacer
	r.raft = raftgroup.Options{
		Logs:         g.Log,
		Stable:       g.Log,
		Pace:         g.Log.AwaitSync,
		Ticker:       h.ticker,
		Reserve:      func(int) error { return h.journal.reserve(g) },
		Snapshots:    raftgroup.NewSnapshots(g.Snapshots),
		FirstCommand: r.cold.recordSpan,
		MayHaveLost:  h.mayHaveLost,
		Cache:        h.indexer.cache,
		Memory:       h.memory,
		Repair:       h.repairSources(id),
	}
	return r, nil
}

// trailingLogs lets a follower that just missed a snapshot continue from the log. See also
// journals.trailingBytes.
const trailingLogs = 128

// openEngine recovers a replica's state and starts its engine.
func (h *Host) openEngine(r *opening) (err error) {
	g, o, c := r.g, r.raft, h.o.Cluster
	if h.o.Engine == Memory {
		engine := memgroup.New(g.ID, r.observer)
		engine.Trace(h.o.Tracer, trace.Attribute{Key: "ursula.group", Number: int64(g.ID)})
		g.Engine = engine
		return nil
	}
	o.Group, o.NodeID, o.TrailingLogs = g.ID, h.id.NodeID, 1
	o.BatchBytes = h.o.BatchBytes
	o.Clock, o.Logger, o.Tracer, o.OnFatal = h.proposer.now, h.o.Logger, h.o.Tracer, h.o.OnFatal
	o.Observer, o.Committed = r.observer, r.observer.committed
	o.Elections, o.Pacer, o.Violations, o.Seam = &h.counts.Elections, h.o.Pacer, h.o.Violations, h.o.Seam
	o.LeaderChanged = func() { h.notifier.rerouted.Mark(g.ID) }
	o.Split = func(*stream.Child) { h.splitter.Wake(g.ID) }
	if int(g.ID) < h.id.Groups {
		o.Share = slot.First(uint32(h.id.Groups), g.ID)
	}
	if c != nil {
		o.Timers, o.Transport, o.TrailingLogs, o.Silent = raftgroup.TimersFor(h.id.Groups), c.Transport(g.ID), trailingLogs, c.Silent
		o.TrailingBytes = func() int64 { return h.journal.trailingBytes(g) }
		o.Verify = func(ctx context.Context, term uint64, others []string, need int) error {
			return h.readIndex.Verify(ctx, g.ID, term, others, need)
		}
	}
	g.Raft, err = raftgroup.Open(o)
	if err != nil {
		return err
	}
	g.Engine = g.Raft
	if c != nil {
		engine := forward.New(g.ID, h.id.NodeID, ownReplica{g.Raft, h.proposer, g}, c.Calls, h.readIndex, h.proposer.now)
		engine.Trace(h.o.Tracer)
		engine.CountIn(&h.counts.Forward)
		engine.Leave(func() bool { return !g.IsOpen() || !g.Serves() })
		engine.GiveUpWhile(c.Excluded)
		g.Engine = engine
	}
	return nil
}

// register adds replicas to the set and to the background workers.
func (h *Host) register(all ...*opening) {
	var groups []*replica.Group
	for _, r := range all {
		g := r.g
		invariants.Check(h.groups.Get(g.ID) == nil, "a node has one replica of a group")
		h.undeleted.Delete(g.ID) // it has taken over what an earlier replica has left
		if h.o.wrapEngine != nil {
			g.Engine = h.o.wrapEngine(g.Engine)
		}
		if h.o.Engine.Durable() {
			h.journal.track(g.ID, g)
		} else {
			g.Maintain(func(m *stream.Machine) { m.SkipIncarnations(h.proposer.now()) })
		}
		h.store.replicas[g.ID].Store(r.cold)
		groups = append(groups, g)
	}
	h.groups.Add(groups...)
	for _, r := range all { // only now can they find the replica
		h.store.flusher.Add(r.cold)
		h.splitter.Wake(r.g.ID)
		h.notifier.forks.Wake(r.g.ID)
	}
}

var (
	errVolatile     = errors.New("the engine keeps nothing on disk: it has no replicas that come and go")
	errAwaitsParent = errors.New("it may get its first state from its parent, which is being split")
)

// Open opens an empty replica of a group, unless there is one. The group's leader then adds it as a
// learner, fills it, and promotes it. On a standalone node the replica is a new group, which the
// node leads.
func (h *Host) Open(id uint32) error {
	if !h.o.Engine.Durable() {
		return errVolatile
	}
	_ = h.changing.Lock(context.Background(), id) // it cannot fail without a deadline
	defer h.changing.Unlock(id)
	if h.groups.Get(id) != nil {
		return nil
	}
	if h.o.Cluster != nil && (splitHost{h}).awaitsParent(id) {
		return errAwaitsParent
	}
	r, err := h.prepare(id)
	if err != nil {
		return err
	}
	if h.o.Cluster == nil {
		r.raft.Bootstrap = h.id.InitialMembers
	}
	if err := h.directory.SyncGroups(); err != nil { // before it acknowledges anything
		return err
	}
	err = h.openEngine(r)
	if errors.Is(err, raftnode.ErrGap) && h.lacksFirstState(id) {
		if err = raftnode.Forget(r.raft.Stores()); err == nil {
			err = h.openEngine(r)
		}
	}
	if err != nil {
		return err
	}
	buggify.Delay("node: between opening a replica and adding it to the set")
	h.register(r)
	h.notifier.rerouted.Mark(id)
	return nil
}

// lacksFirstState reports whether a group is the child of a split that cannot get its first state
// from the parent on this node. The node then lost power before that state was on disk, and was
// replaced. The child's log alone is useless.
//
// A parent that is here does not help once the split is recorded: it may come from a later
// snapshot. By then all voters of the child have its state on disk, so other members can refill
// this replica.
func (h *Host) lacksFirstState(id uint32) bool {
	m, c := h.slots.Shared(), h.o.Cluster
	if int(id) < h.id.Groups || int(id) >= m.Groups() {
		return false
	}
	parent := m.At(id).From
	return h.groups.Get(parent) == nil || c != nil && len(c.Peers()) > 0 && h.slots.HasSplit(parent, id)
}

// Drop closes and deletes the replica of a group, if there is one. The group's leader must agree,
// and does so once the group works without this node. After an error the replica is unchanged.
//
// Raft's term and vote stay, and so do the cold objects, which belong to the group. A crash leaves
// an earlier state of the replica, which the next start opens, and which does not vote.
func (h *Host) Drop(ctx context.Context, id uint32) error {
	if err := h.changing.Lock(ctx, id); err != nil {
		return err
	}
	defer h.changing.Unlock(id)
	g := h.groups.Get(id)
	if g == nil {
		return nil
	}
	if err := h.release(ctx, g); err != nil {
		return fmt.Errorf("group %d: %w", id, err)
	}
	buggify.Delay("node: between releasing a replica and removing it from the set")
	h.groups.Remove(g)
	h.notifier.rerouted.Mark(id)
	h.store.flusher.Remove(id)
	buggify.Delay("node: between removing a replica and closing it")
	closed := g.Engine.Close()
	// A leader that has added the node again may have sent entries since the release. Other members
	// may know of those, and would mistake a shorter log for a disk rollback.
	noted := g.Raft.Release(g.Raft.LogEnd())
	g.StopLeases()
	h.store.replicas[id].Swap(nil).release()
	h.journal.track(id, nil)
	if err := errors.Join(closed, noted, h.deleteFiles(g)); err != nil {
		h.o.Logger.Warn("not all files of a dropped replica are deleted; the next scrub or start deletes the rest", "group", id, "error", err)
	}
	return nil
}

var errLeads = errors.New("this node leads it")

// release asks the leader whether the replica may be dropped, and records the answer. From here on
// the replica does not agree to vote, unless release fails.
func (h *Host) release(ctx context.Context, g *replica.Group) error {
	if g.Log == nil {
		return errVolatile
	}
	if g.Leads() {
		return errLeads
	}
	g.Leaving.Store(true)
	at, err := h.groups.Route(g.ID).Remote.Release(ctx)
	if err == nil {
		buggify.Delay("node: between the leader's consent and recording a release")
		err = g.Raft.Release(raftgroup.End{Term: at.Term, Index: at.Commit})
	}
	if err != nil {
		g.Leaving.Store(false)
	}
	return err
}

// Promote makes a learner a voter of a group that this node leads, if the learner agrees.
func (h *Host) Promote(ctx context.Context, id uint32, node string) error {
	g := h.groups.Get(id)
	if g == nil {
		return group.ErrNoLeader
	}
	return g.Raft.Promote(ctx, node, func(ctx context.Context) error {
		return forward.Agree(ctx, h.o.Cluster.Calls, node, id)
	})
}

// Replicas returns the Raft engines of the node's replicas in the order of their numbers; none
// without replication.
func (h *Host) Replicas() (replicas []*raftgroup.Engine) {
	for _, g := range h.groups.All() {
		if g.Raft != nil {
			replicas = append(replicas, g.Raft)
		}
	}
	return replicas
}

// Replica returns the Raft engine of a group's replica, or nil.
func (h *Host) Replica(group uint32) *raftgroup.Engine {
	if g := h.groups.Get(group); g != nil {
		return g.Raft
	}
	return nil
}

// Busy reports whether this node does long work for a group that another leader would have to start
// again. It does not block.
func (h *Host) Busy(group uint32) bool {
	e := h.Replica(group)
	return e != nil && e.SendsSnapshot() || h.store.flusher.HasLongJob(group)
}

// Pressure returns why the disk is under pressure, or "" if it is not. A log that cannot be
// shortened counts, so that other members take over the leaderships and operators are alerted. It
// asks the file system for its free space.
func (h *Host) Pressure() string { return h.journal.worstPressure() }

// close closes all replicas concurrently, because each waits for its heartbeats in flight.
func (h *Host) close() error {
	replicas := h.groups.All()
	errs := make([]error, len(replicas))
	var all sync.WaitGroup
	for i, g := range replicas {
		all.Go(func() { errs[i] = g.Engine.Close() })
	}
	all.Wait()
	return errors.Join(errs...)
}
