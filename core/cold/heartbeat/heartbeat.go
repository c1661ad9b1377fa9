// Package heartbeat keeps the object store's heartbeat current.
//
// Some readers use only the object store, without asking a node. A checkpoint may be minutes old,
// so these readers need to know what has changed since. The heartbeat (manifest.Heartbeat) tells
// them, for each group:
//   - which root (a checkpoint's description, see manifest.Root) is current, according to a leader
//     that has just confirmed that it still leads;
//   - which streams were deleted or have expired since that root's checkpoint.
//
// The leader of group 0 collects this from all leaders, and writes the heartbeat.
package heartbeat

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/rpc"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	// confirmTimeout is how long the heartbeat's writer waits for the groups' leaders to report
	// their statuses.
	confirmTimeout = 2 * time.Second
)

// Statuses maps group numbers to the status that each group's leader has reported. It need not have
// all groups.
type Statuses = map[uint32]manifest.GroupStatus

// Group is a replica that this node leads, or led a moment ago.
type Group interface {
	ID() uint32
	// Term returns the term in which this node leads, or 0.
	Term() uint64
	// Confirm returns nil if this node leads and has applied all writes acknowledged before the
	// call.
	Confirm(ctx context.Context) error
	// View calls the given function with the replica's state and the leader's current time, in Unix
	// milliseconds.
	View(read func(m *stream.Machine, now int64))
	Lineage() manifest.Lineage
	Endings() *Endings
	// Saved reports whether the last checkpoint has all changes that the replica has applied.
	Saved() bool
	// RequestCheckpoint asks for a checkpoint ahead of schedule.
	RequestCheckpoint()
}

// Fence keeps a node from overwriting a heartbeat that a duplicate of its cluster has written. Such
// a duplicate arises, for example, if nodes are started from copied data directories and use the
// same object store.
type Fence interface {
	// RootClaims returns a channel that is signaled when this node has claimed the root of group 0
	// (see manifest.Writer.Claim).
	RootClaims() <-chan struct{}
	// GuardHeartbeat calls write, unless it finds that a duplicate of the cluster has written to
	// the store.
	GuardHeartbeat(ctx context.Context, id manifest.StoreIdentity, term uint64, write func() error) error
}

// Reporter reports the status of this node's groups. It also writes the heartbeat while this node
// leads group 0. The Statuses method needs only the Led field; the other fields are for Run.
type Reporter struct {
	Led  func() []Group // the groups that this node leads
	Term func() uint64  // the term in which this node leads group 0, or 0

	// FeatureVersion returns the cluster's feature version, or an error while it is not known. No
	// heartbeat is written then: with too low a version, readers could misread the store.
	FeatureVersion func() (uint64, error)

	// Buckets returns the value for manifest.Heartbeat.Buckets, or nil if it is not known.
	Buckets func() map[string]uint8

	// Peers returns the ids of the other members, and Ask calls the Statuses method on one of them.
	// Both are nil on a standalone node.
	Peers func() []string
	Ask   func(ctx context.Context, member string) (Statuses, error)

	Store objstore.Conditional
	Fence Fence
	Every time.Duration
	Log   *slog.Logger

	failing atomic.Bool
}

// failingAfter is for how long writes must have failed before that is reported.
const failingAfter = 2 * manifest.HeartbeatEvery

// Failing reports whether this node leads group 0, and has failed to write several heartbeats in a
// row. The store may refuse only that key, and so seem healthy. It may be called concurrently.
func (r *Reporter) Failing() bool { return r.failing.Load() }

const statusesCall = rpc.JSON[rpc.None, Statuses](rpc.Statuses)

// Asker returns a function for Reporter.Ask. The function requests a member's statuses with an RPC
// through c.
func Asker(c rpc.Caller) func(context.Context, string) (Statuses, error) {
	return func(ctx context.Context, member string) (Statuses, error) {
		return statusesCall.Ask(ctx, c, member, rpc.None{})
	}
}

// Serve registers the RPC handler through which other members request this node's statuses. Asker
// is the client side.
func (r *Reporter) Serve(mux rpc.Mux) {
	statusesCall.Handle(mux, func(ctx context.Context, _ string, _ rpc.None) (Statuses, error) { return r.Statuses(ctx), nil })
}

// Run writes the heartbeat at regular intervals while this node leads group 0. It returns when ctx
// is done.
//
// Run also writes a heartbeat as soon as this node, as a new leader, has claimed the root of
// group 0. Otherwise a leadership that is shorter than the interval might produce no heartbeat.
func (r *Reporter) Run(ctx context.Context, id manifest.StoreIdentity) {
	w := manifest.NewHeartbeatWriter(r.Store, id)
	next := time.NewTicker(r.Every)
	defer next.Stop()
	var failedSince time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.Fence.RootClaims():
		case <-next.C:
		}
		if term := r.Term(); term != 0 {
			err := r.Fence.GuardHeartbeat(ctx, id, term, func() error { return r.write(ctx, w, term) })
			if err == nil {
				failedSince = time.Time{}
			} else if failedSince.IsZero() && ctx.Err() == nil {
				failedSince = time.Now()
				r.Log.Warn("heartbeat of the manifest was not written; readers without nodes may refuse", "err", err)
			}
		} else {
			failedSince = time.Time{}
		}
		r.failing.Store(!failedSince.IsZero() && time.Since(failedSince) >= failingAfter)
	}
}

func (r *Reporter) write(ctx context.Context, w *manifest.HeartbeatWriter, term uint64) error {
	version, err := r.FeatureVersion()
	if err != nil {
		return err
	}
	asked := time.Now()
	groups := r.collect(ctx)
	ctx, cancel := context.WithTimeout(ctx, manifest.HeartbeatTimeout)
	defer cancel()
	w.FeatureVersion, w.Buckets = version, r.Buckets()
	return w.Write(ctx, term, groups, asked)
}

// collect asks all leaders for the status of their groups. The result is indexed by group number.
// If a group's leader did not answer, the group's status is zero, or the slice is too short to
// include it. The result may include groups that this node does not know yet.
func (r *Reporter) collect(ctx context.Context) (all []manifest.GroupStatus) {
	var mu sync.Mutex
	take := func(answer Statuses) {
		mu.Lock()
		defer mu.Unlock()
		for id, status := range answer {
			if id >= stream.MaxGroups {
				continue
			}
			all = append(all, make([]manifest.GroupStatus, max(0, int(id)+1-len(all)))...)
			all[id] = status
		}
	}
	var asked sync.WaitGroup
	if r.Peers != nil {
		asked.Go(func() {
			for _, answer := range ask.All(ctx, confirmTimeout, r.Peers(), r.Ask) {
				take(answer)
			}
		})
	}
	take(r.Statuses(ctx))
	asked.Wait()
	return all
}

// Statuses confirms this node's leadership of its groups, and returns their status.
func (r *Reporter) Statuses(ctx context.Context) Statuses {
	led := r.Led()
	found := make([]manifest.GroupStatus, len(led))
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i, g := range led { // concurrently, so that the confirmations share network messages
		asked.Go(func() { found[i] = confirm(ctx, g) })
	}
	asked.Wait()
	statuses := make(Statuses, len(led))
	for i, g := range led {
		if found[i].Term != 0 {
			statuses[g.ID()] = found[i]
		}
	}
	return statuses
}

// confirm checks that this node still leads a group, and then returns the group's status for the
// heartbeat. It returns a zero status if that check fails, or if the status is unknown (see
// Endings.draft).
func confirm(ctx context.Context, g Group) (s manifest.GroupStatus) {
	term := g.Term()
	if err := g.Confirm(ctx); err != nil {
		return s
	}
	var d *draft
	g.View(func(m *stream.Machine, now int64) { d = g.Endings().draft(m, term, now) })
	if d == nil {
		if g.Endings().overflowed() {
			g.RequestCheckpoint()
		}
		return s
	}
	// If the terms differ, head.Last belongs to another leader's term.
	if head := g.Lineage().Head(); head.Term == term {
		d.status.Confirmed = head.Last
	}
	d.status.Saved = g.Saved()
	return d.finish()
}
