// Package raftgroup implements group.Engine on a raftnode.Node.
//
// The node replicates entries. This package forms them from commands, applies them to a
// group.Replica, encodes its snapshots, and repairs its stream index. The caller provides the log
// and the transport. With a durable log this is the raft-wal engine, and with an in-memory log the
// raft-memory engine.
package raftgroup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/replication/raftnode"
	"ursula/core/replication/raftseam"
	"ursula/core/stream"
)

// Engine is a group.Engine over Raft.
type Engine struct {
	*raftnode.Node
	owner           raftnode.Owner
	options         Options
	replica         *group.Replica
	batcher         *group.Batcher
	seam            raftseam.Seam
	stateLock       stateLock
	begun, restored atomic.Uint64 // see Published
	// lastChild is the last value passed to Options.Split. Only the goroutine that applies entries
	// uses it.
	lastChild      *stream.Child
	savedUnflushed atomic.Int64 // see SavedUnflushed
	snapshotTables snapshotTables
	snapshotting   chan struct{} // a semaphore that serializes calls of Engine.snapshot
	repairPause    repairPause
	// mustSave is set if the stream index was repaired, or a split has begun or ended, since the
	// last Save.
	mustSave atomic.Bool
	// installsLocal is set while Install passes a local snapshot to Raft. No other node can send
	// one then, because the group has no other member.
	installsLocal atomic.Bool
	dropping      atomic.Bool     // committed entries are skipped until the index is repaired
	aheadOfLog    atomic.Bool     // see machine.ahead
	closing       context.Context // canceled when Close begins
	cancel        context.CancelFunc
}

// Propose implements group.Engine.
func (e *Engine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if !e.Leads() {
		if err := e.owner.AwaitLeadership(ctx); err != nil {
			return stream.Result{}, err
		}
		if e.options.Clock != nil {
			c.Now = e.options.Clock() // the timestamp is stale after waiting for the election
		}
	}
	if err := e.reserve(reservation(c)); err != nil {
		return stream.Result{}, err
	}
	if invariants.Enabled && e.seam.Seam != nil {
		return e.seam.Propose(ctx, e.batcher, c)
	}
	return e.batcher.Propose(ctx, c)
}

// Begin implements group.Engine.
func (e *Engine) Begin(proposals []*group.Proposal, reply group.Reply) error {
	if !e.Leads() {
		return group.ErrNoLeader
	}
	bytes := 0
	for _, p := range proposals {
		bytes += reservation(p.Command)
	}
	if err := e.reserve(bytes); err != nil {
		return err
	}
	return e.batcher.Begin(proposals, reply)
}

// reserve reserves space in the journal, and fails if the disk is full.
func (e *Engine) reserve(bytes int) error {
	if e.options.Reserve == nil || bytes == 0 {
		return nil
	}
	return e.options.Reserve(bytes)
}

// reservation returns how many bytes of journal space to reserve for a command.
//
// Commands that help to free space need no reservation, so they still work on a full disk. They use
// a small emergency space that the journal sets aside. Clients must not be able to use that space
// up, so any command that they can trigger without limit does need a reservation. That includes
// stream.OpTouch, which a read triggers to renew a TTL.
func reservation(c *stream.Command) int {
	if !c.Op.ReservesDisk() {
		return 0
	}
	return len(c.Data) + len(c.Attributes) + len(c.Name) + 256
}

// submit is the group.Submit of the batcher.
func (e *Engine) submit(entry []byte) ([]stream.Result, error) {
	response, err := e.owner.Submit(entry)
	if err != nil {
		return nil, err
	}
	switch response := response.(type) {
	case []stream.Result:
		return response, nil
	case error:
		return nil, fmt.Errorf("%w: %w", group.ErrUnknownOutcome, response)
	}
	return nil, group.ErrUnknownOutcome
}

// Suspend is raftnode.Owner.Suspend, and also fails the waiting proposals.
func (e *Engine) Suspend() {
	e.owner.Suspend()
	e.batcher.Abort(fmt.Errorf("%w: %w", group.ErrNoLeader, raftnode.ErrResigned))
}

// Group is the group's number.
func (e *Engine) Group() uint32 { return e.options.Group }

// Leads implements group.Engine.
func (e *Engine) Leads() bool { return e.Term() != 0 }

// Hears reports whether this node is the leader, or has heard from the leader within the given
// duration.
func (e *Engine) Hears(within time.Duration) bool {
	id, _ := e.Leader()
	return id == e.options.NodeID || id != "" && e.Silence() < within
}

// Replica implements group.Engine.
func (e *Engine) Replica() *group.Replica { return e.replica }

// Compact implements group.Engine.
func (e *Engine) Compact(ctx context.Context) error { return e.snapshot(ctx, e.owner.Trailing()) }

// Shrink is like Compact, but for use when the disk is full. It keeps as little of the log as
// possible, even though a lagging follower will then need a snapshot. It does nothing if the newest
// snapshot covers all commands, keeps no replaced index table, and the log is already minimal.
func (e *Engine) Shrink(ctx context.Context) error { return e.shrinkTo(ctx, 1) }

// ShrinkToTrailing is like Shrink, but keeps the entries that Compact keeps.
func (e *Engine) ShrinkToTrailing(ctx context.Context) error {
	return e.shrinkTo(ctx, e.owner.Trailing())
}

func (e *Engine) shrinkTo(ctx context.Context, keepEntries uint64) error {
	if done, err := e.owner.Compacted(keepEntries); done && e.Replaced() == 0 || err != nil {
		return err
	}
	return e.snapshot(ctx, keepEntries)
}

// Open starts the group from its last snapshot and its log. If this node is the only voter, it
// elects itself at once. Damaged data is reported as a *raftsnap.CorruptionError, or as the log
// store's error.
func Open(o Options) (*Engine, error) {
	o = o.withDefaults()
	e := &Engine{options: o, replica: group.NewReplica(o.Group, o.Share, o.Observer), snapshotting: make(chan struct{}, 1)}
	e.closing, e.cancel = context.WithCancel(context.Background())
	submit := group.Submit(e.submit)
	if invariants.Enabled && o.Seam != nil {
		e.seam = raftseam.New(o.Seam, o.Group)
		e.seam.FailingStores(&e.options.Logs, &e.options.Stable, &e.options.Snapshots)
		submit = e.seam.Submitting(submit)
	}
	e.replica.UseCache(o.Cache)
	e.batcher = group.NewBatcher(submit)
	e.batcher.Pace(o.Pace)
	e.batcher.Tick(o.Ticker)
	if o.BatchBytes > 0 {
		e.batcher.Limit(o.BatchBytes)
	}
	if o.Tracer != nil {
		e.batcher.Trace(o.Tracer, trace.Attribute{Key: "ursula.group", Number: int64(o.Group)})
	}
	e.owner = raftnode.New(e.nodeOptions())
	e.Node = e.owner.Node
	initial, err := e.loadChildState()
	if err != nil {
		e.replica.LeaveCache()
		return nil, fmt.Errorf("group %d: %w", o.Group, err)
	}
	if err := e.owner.Start(initial); err != nil {
		return nil, err
	}
	return e, nil
}

func (e *Engine) nodeOptions() raftnode.Options {
	o := &e.options
	n := raftnode.Options{
		Group:         o.Group,
		NodeID:        o.NodeID,
		Logs:          o.Logs,
		Stable:        o.Stable,
		Snapshots:     o.Snapshots,
		Transport:     o.Transport,
		Bootstrap:     o.Bootstrap,
		Pacer:         o.Pacer,
		Timers:        o.Timers,
		Elections:     o.Elections,
		Verify:        o.Verify,
		TrailingLogs:  o.TrailingLogs,
		TrailingBytes: o.TrailingBytes,
		LeaderChanged: o.LeaderChanged,
		Silent:        o.Silent,
		Logger:        o.Logger,
		Violations:    o.Violations,
		OnFatal:       o.OnFatal,
		Seam:          e.seam,
		Machine:       &machine{engine: e},
		Dropping:      e.dropping.Load,
		Led:           e.leadershipChanged,
		Closing:       e.closing,
		Drain:         func() { e.cancel(); e.batcher.Close() },
		Stopped:       e.replica.LeaveCache,
	}
	if o.FirstCommand != nil {
		n.FirstEntry = e.firstEntry
	}
	if o.Tracer != nil {
		n.Timings = e.batcher.Timings
	}
	if log, ok := o.Logs.(*memoryLog); ok {
		n.LogFull = log.full
	}
	return n
}

func (e *Engine) firstEntry(start Start) (entry []byte, err error) {
	renews := false
	if e.options.MayHaveLost != nil {
		if renews, err = e.options.MayHaveLost(e.closing, e, start.Term); err != nil {
			return nil, err
		}
	}
	var commands []*stream.Command
	e.replica.View(func(m *stream.Machine) {
		commands = append(commands, e.options.FirstCommand(m, start))
		if renews {
			commands = append(commands, m.RenewalCommands(rand.Uint64())...)
		}
	})
	entry = stream.BeginBatch(nil)
	for _, c := range commands {
		entry = stream.AppendToBatch(entry, c)
	}
	return entry, nil
}

func (e *Engine) leadershipChanged(leads bool) {
	e.replica.Lead(leads)
	e.options.Observer.Led(leads)
}

// Install replaces the group's state with m. The group must be new, and this node must be its only
// member. copyTable copies a table of m to this node's index (see stream.Machine.HandOver).
func (e *Engine) Install(ctx context.Context, m *stream.Machine, copyTable func(stream.Table) (stream.Table, error)) error {
	if err := e.Confirm(ctx); err != nil {
		return err
	}
	var err error
	if m.CanHandOver() {
		err = e.installLocal(ctx, m, copyTable)
	} else {
		err = e.installPortable(ctx, m)
	}
	if err != nil {
		return fmt.Errorf("install state: %w", err)
	}
	return nil
}

func (e *Engine) installPortable(ctx context.Context, m *stream.Machine) error {
	frozen := stateSnapshot{e.Applied(), m.Freeze()}
	defer frozen.Release()
	return frozen.portable(ctx, nil, e.owner.Install)
}

func (e *Engine) installLocal(ctx context.Context, m *stream.Machine, copyTable func(stream.Table) (stream.Table, error)) error {
	state, err := m.HandOver(copyTable)
	if err != nil {
		return err
	}
	frozen := stateSnapshot{e.Applied(), state}
	defer frozen.Release()
	e.installsLocal.Store(true)
	defer e.installsLocal.Store(false)
	return pipeTo(ctx, nil, frozen.WriteLocal, e.owner.Install)
}

// Idle reports whether the leader's log ends at the commit index in p, and no command waits for a
// tick. Commands that wait for anything else, such as the journal, do not count, because they may
// wait long.
//
// An idle leader must send its commit index in a separate message. Followers normally learn the
// commit index from the request that carries the next entry, but an idle leader has no next entry
// to send.
func (e *Engine) Idle(p group.Position) bool {
	return !e.batcher.Held() && e.owner.LastIndex() == p.Commit
}

// Published reports which log entries have had their events passed to the group.Observer. It
// returns three log indexes:
//   - restored is the applied index of the last snapshot that replaced the state. Installing a
//     snapshot produces no events, so the observer may have missed those of entries up to this
//     index.
//   - applied is the last entry that this node has finished applying. The observer has received the
//     events of all entries in (restored, applied].
//   - begun is the last entry that this node has begun to apply. The observer may have received the
//     events of entries in (applied, begun], but none of later entries.
func (e *Engine) Published() (restored, begun, applied uint64) {
	// Read applied first: if a snapshot set it, restored then includes that snapshot too.
	applied = e.Applied()
	return e.restored.Load(), e.begun.Load(), applied
}

// IsSecret reports whether the data of a log entry may contain keys or credentials.
func IsSecret(data []byte) bool { return stream.IsSecretBatch(data) }
