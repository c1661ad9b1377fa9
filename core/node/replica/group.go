// Package replica is how the parts of a node reach a group: through the local replica while that
// serves, and otherwise through the nodes that have one.
//
// Replicas open and close while the node runs, and splits move slots. So a request looks its group
// up each time (Set.At, Through, Find), and does not keep the result. Lookups take no lock. All
// access to a replica's state goes through Group.View and Group.Maintain.
//
// The package does not open or close replicas, and does not propose commands.
package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/iolock"
	"ursula/core/base/trace"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
)

// ElectionTimeout is how long a request waits for a group that has no leader.
const ElectionTimeout = 10 * time.Second

// Group is either a local replica or a route to the nodes that have one. Only a route has Remote,
// and it has no Engine. The fields do not change once the group is in a Set. Methods may be called
// concurrently.
type Group struct {
	ID        uint32
	Engine    group.Engine      // forwards to the leader, if that is another node
	Raft      *raftgroup.Engine // nil without replication
	Log       *raftlog.Log      // nil without a durable log
	Snapshots *raftsnap.Store   // nil without a durable log
	Remote    *forward.Remote

	Leaving atomic.Bool // the replica will be dropped if the leader agrees
	// Stuck means that the replica has stopped following its leader under disk pressure, and has
	// not caught up since.
	Stuck atomic.Bool
	// SpilledFor is the child of the last split for which the replica's idle entries were spilled.
	SpilledFor atomic.Uint32

	set   *Set
	leads atomic.Bool
	alone atomic.Pointer[time.Time] // when this node last got no answer from any leader
	// behind is when the replica was last found behind its leader; nil once it is used again.
	behind atomic.Pointer[time.Time]

	loading sync.Map // the *loading of each stream whose entry is being read, by name

	mu     iolock.Mutex           // held while waiting for the replica's lock
	leases map[uint64]*time.Timer // by incarnation
}

// View calls read with the replica's state, which it must not change or keep.
func (g *Group) View(read func(*stream.Machine)) { g.Engine.Replica().View(read) }

// ViewStream is View for a read of one stream. If the stream's entry is not in memory, it first
// reads that from the index without keeping others waiting. It gives up as awaitDisk does, and then
// does not call read. If a spill or a merge discards the entry meanwhile, it reads it again. If
// that goes on for fetchTimeout, it reads the entry under the lock, since the disk does answer.
func (g *Group) ViewStream(name stream.Name, read func(*stream.Machine)) error {
	r := g.Engine.Replica()
	var firstLoad time.Time
	for {
		var missing *stream.Fetch
		r.View(func(m *stream.Machine) {
			if missing = m.Fetch(name); missing == nil {
				read(m)
			}
		})
		if missing == nil {
			return nil
		}
		missing.Release()
		if firstLoad.IsZero() {
			firstLoad = time.Now()
		} else if time.Since(firstLoad) >= fetchTimeout {
			r.View(read)
			return nil
		}
		if err := g.load(r, name); err != nil {
			return err
		}
	}
}

// Fetch reads a stream's entry from the index if it is not in memory, so that a command for it does
// not keep others waiting. It gives up as awaitDisk does.
func (g *Group) Fetch(name stream.Name) error {
	r := g.Engine.Replica()
	if f := r.BeginFetch(name); f != nil {
		f.Release()
		return g.load(r, name)
	}
	return nil
}

// load fetches a stream's entry. If another load of it is in progress, it waits for
// that instead, so that concurrent requests decode an entry once.
func (g *Group) load(r *group.Replica, name stream.Name) error {
	mine := &loading{done: make(chan struct{})}
	if other, running := g.loading.LoadOrStore(name, mine); running {
		<-other.(*loading).done
		return other.(*loading).err
	}
	defer close(mine.done)
	defer g.loading.Delete(name)
	mine.err = g.finishFetch(r, r.BeginFetch(name))
	return mine.err
}

// loading is a load in progress.
type loading struct {
	done chan struct{} // closed when err is set
	err  error
}

// FetchFlush is Fetch for all streams that have a range in a flush.
func (g *Group) FetchFlush(flush *stream.Flush) error {
	r := g.Engine.Replica()
	if err := g.finishFetch(r, r.BeginFlushFetch(flush)); err != nil {
		return err
	}
	// A spill during the first read discards its result.
	return g.finishFetch(r, r.BeginFlushFetch(flush))
}

func (g *Group) finishFetch(r *group.Replica, f *stream.Fetch) error {
	if f == nil {
		return nil
	}
	begun, err := g.awaitDisk(func() error { return r.FinishFetch(f) })
	if !begun {
		f.Release()
	}
	return err
}

// awaitDisk calls read, which reads the index, on another goroutine. It gives up after
// fetchTimeout, or as soon as the node is suspended: Through then asks other nodes. After an error,
// read may still run if it has begun, so the caller must not use what it writes.
func (g *Group) awaitDisk(read func() error) (begun bool, err error) {
	poll := time.NewTicker(fetchPoll)
	defer poll.Stop()
	began, turn, done := time.Now(), g.set.fetching, make(chan error, 1)
	var stalled error
	for stalled == nil {
		select {
		case turn <- struct{}{}:
			turn = nil
			go func() {
				done <- read()
				<-g.set.fetching
			}()
		case err := <-done:
			return true, Unavailable(err)
		case <-poll.C:
			if g.set.Clustered() && g.Raft.Suspended() {
				stalled = errSuspended
			} else if time.Since(began) >= fetchTimeout {
				stalled = ErrDiskStalled
			}
		}
	}
	return turn == nil, Unavailable(stalled)
}

var errSuspended = fmt.Errorf("%w here: %w", group.ErrShutdown, ErrDiskStalled)

const (
	fetchTimeout = 10 * time.Second
	fetchPoll    = 250 * time.Millisecond
	// maxFetches bounds a node's reads of the index for requests. They go on after their requests
	// have given up.
	maxFetches = 256
)

// Maintain calls change with the replica's state. It may only change what is not replicated.
func (g *Group) Maintain(change func(*stream.Machine)) { g.Engine.Replica().Maintain(change) }

// Leads returns the value last passed to SetLeads. Unlike Engine.Leads, it may be called on a route
// and while the engine opens.
func (g *Group) Leads() bool { return g.leads.Load() }

// SetLeads records that this node has begun or ceased to lead the group.
func (g *Group) SetLeads(leads bool) { g.leads.Store(leads) }

// IsOpen reports whether g is one of the replicas in its Set.
func (g *Group) IsOpen() bool { return g.set.Get(g.ID) == g }

// Serves reports whether requests may go through this replica, and wait for it. They may while it
// votes, as far as it knows: before that it has not caught up, and afterwards it gets no more
// entries. They may not while the node's disk is stalled, or too full for the replica to follow its
// leader. New requests also avoid a replica that Lags.
func (g *Group) Serves() bool {
	if !g.set.Clustered() {
		return true
	}
	if g.Raft.Suspended() {
		return false
	}
	return g.Leads() || !g.Leaving.Load() && !g.Stuck.Load() && g.Raft.Votes()
}

// Now returns the leader's time in Unix milliseconds, as far as this node knows it.
func (g *Group) Now() int64 {
	if e, ok := g.Engine.(interface{ Clock() int64 }); ok {
		return e.Clock()
	}
	return g.set.o.Now()
}

// FeatureVersion returns the group's feature version as the replica knows it, or 0 for a route.
func (g *Group) FeatureVersion() uint64 {
	if g.Engine == nil {
		return 0
	}
	return g.Engine.Replica().FeatureVersion()
}

// LimitWait limits the wait for an election on a standalone node; the engine of a member does so
// itself. It costs nothing while this node leads.
func (g *Group) LimitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if g.set.Clustered() {
		return ctx, func() {}
	}
	return group.LimitElectionWait(ctx, g.Engine, ElectionTimeout)
}

// Confirm makes the next View linearizable. On a route it does nothing, because the node that is
// asked confirms. If the replica lags, Confirm returns forward.ErrBehind, and Through asks the
// leader. Callers that need this very replica use Engine.Confirm, which waits for it.
func (g *Group) Confirm(ctx context.Context) error {
	if g.Remote != nil {
		return nil
	}
	ctx, cancel := g.LimitWait(ctx)
	defer cancel()
	confirm := g.Engine.Confirm
	if e, ok := g.Engine.(*forward.Engine); ok {
		confirm = e.ConfirmUnlessBehind
	}
	span := g.traceConfirm(ctx)
	err := confirm(ctx)
	if span != nil {
		span.End(time.Now(), err)
	}
	if errors.Is(err, forward.ErrBehind) {
		g.MarkBehind()
	}
	return err
}

// Current is Confirm for a member's reads that can do without a leader. It does not wait for an
// election.
func (g *Group) Current(ctx context.Context) error {
	e, ok := g.Engine.(*forward.Engine)
	if !ok {
		return group.ErrNoLeader
	}
	span := g.traceConfirm(ctx)
	err := e.Current(ctx)
	if span != nil {
		span.End(time.Now(), nil)
	}
	if errors.Is(err, forward.ErrBehind) {
		g.MarkBehind()
	}
	return err
}

// traceConfirm starts the span of a confirmation. It returns nil if the request is not traced.
func (g *Group) traceConfirm(ctx context.Context) trace.Span {
	t := g.set.o.Tracer
	if t == nil {
		return nil
	}
	request := t.Span(ctx)
	if request == nil {
		return nil
	}
	span := request.Child("confirm", trace.Internal, time.Now())
	span.Note(trace.Attribute{Key: "ursula.group", Number: int64(g.ID)})
	return span
}

// Pin keeps an incarnation readable until Unpin, even if it is deleted.
func (g *Group) Pin(id uint64) { g.Maintain(func(m *stream.Machine) { m.Pin(id) }) }

// Unpin ends a Pin.
func (g *Group) Unpin(id uint64) { g.Maintain(func(m *stream.Machine) { m.Unpin(id) }) }

// LeaseTime is how long a stream stays pinned for a reader on another node after its last call.
const LeaseTime = time.Minute

// Lease pins an incarnation for another LeaseTime. Readers on other nodes do not report when they
// are done.
func (g *Group) Lease(id uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := g.leases[id]; t != nil && t.Stop() {
		t.Reset(LeaseTime)
		return
	}
	g.Pin(id)
	g.startLease(id)
}

// InheritLeases turns the pins that the child of a split has inherited into leases. Their readers
// began in the parent.
func (g *Group) InheritLeases() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.View(func(m *stream.Machine) {
		for _, id := range m.Pinned() {
			g.startLease(id)
		}
	})
}

// startLease schedules an Unpin. The caller holds g.mu.
func (g *Group) startLease(id uint64) {
	g.leases[id] = time.AfterFunc(LeaseTime, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.leases, id)
		g.Unpin(id)
	})
}

// StopLeases cancels the timers of a dropped replica, which would keep its state in memory.
func (g *Group) StopLeases() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range g.leases {
		t.Stop()
	}
	clear(g.leases)
}
