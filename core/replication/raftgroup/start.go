package raftgroup

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
)

// Open starts the group: it restores the last snapshot, reads the log, and goes
// on from there. When this node is the only voter it elects itself at once.
// Damage is a *raftsnap.CorruptionError, or one of the log store's.
func Open(o Options) (*Engine, error) {
	o = o.withDefaults()
	e := &Engine{
		options: o, replica: group.NewReplica(o.Group, o.Share, o.Observer), leader: newLeader(),
		forged: newForged(o.Transport), turn: make(chan struct{}, 1),
	}
	e.leadership = newLeadership(e.led)
	e.batcher = group.NewBatcher(e.submit)
	e.batcher.Pace(o.Pace)
	if o.BatchBytes > 0 {
		e.batcher.Limit(o.BatchBytes)
	}
	if o.Tracer != nil {
		e.batcher.Trace(o.Tracer, trace.Attribute{Key: "ursula.group", Number: int64(o.Group)})
	}
	notify := make(chan bool, 16)
	if err := e.start(o.config(notify)); err != nil {
		return nil, fmt.Errorf("group %d: %w", o.Group, err)
	}
	e.followLeader()
	e.done.Go(func() { e.leadership.follow(notify, e) })
	if log, ok := o.Logs.(*memoryLog); ok {
		e.done.Go(func() { e.bound(log) })
	}
	if !e.OnlyVoter() {
		return e, nil
	}
	e.alone.Store(true)
	if err := e.campaignAlone(); err != nil {
		return nil, errors.Join(fmt.Errorf("group %d: campaign: %w", o.Group, err), e.Close())
	}
	return e, nil
}

func (e *Engine) led(leads bool) {
	e.replica.Lead(leads)
	e.options.Observer.Led(leads)
}

func (e *Engine) start(config *raft.Config) (err error) {
	o := &e.options
	first, err := e.inherit()
	if err != nil {
		return err
	}
	if err := e.bootstrap(config); err != nil {
		return err
	}
	base, err := checkContinuity(o)
	if err != nil {
		return err
	}
	stable, err := e.remember()
	if err != nil {
		return err
	}
	logs := e.logs(base)
	m := &machine{engine: e}
	if first != nil {
		m.arrived.Store(first)
	}
	snapshots := &snapshotStore{SnapshotStore: o.Snapshots, tail: e.tail, arrived: &m.arrived}
	transport := newCheckedTransport(o.Transport, config)
	if e.raft, err = raft.NewRaft(config, m, logs, stable, snapshots, transport); err != nil {
		return fmt.Errorf("start: %w", errors.Join(err, snapshots.cause(), m.broken))
	}
	transport.sender.Store(e.raft)
	snapshots.sends(e.raft)
	e.tail.open()
	if store, ok := o.Snapshots.(*inherited); ok {
		e.done.Go(func() { e.storeFirst(store) })
	}
	return nil
}

// campaignAlone makes a follower look at its leader's silence now instead of when its
// timer ends: shortening the timeout wakes it. Only for an only voter, whom
// nobody else can have heard from.
func (e *Engine) campaignAlone() error {
	c := e.raft.ReloadableConfig()
	c.HeartbeatTimeout -= time.Millisecond
	return e.raft.ReloadConfig(c)
}

// OnlyVoter reports whether this node is all there is of the group.
func (e *Engine) OnlyVoter() bool {
	f := e.raft.GetConfiguration()
	return f.Error() == nil && onlyServer(f.Configuration(), e.options.NodeID)
}
