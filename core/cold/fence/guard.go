// Package fence keeps a node from serving or writing when its object store holds changes that the
// node lacks. That happens after a disk rollback, after a restore, or while another node runs on a
// copy of the data directory.
//
// When the node starts, a Guard claims the store with the cluster's Identity, and compares the
// checkpoints there with the groups' leadership histories (manifest.Lineage). Meanwhile, the
// Guard's Admission makes writes wait. Afterwards the Guard keeps checking that no restore has
// taken the store over. An unreachable store does not keep a node from serving.
package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/iolock"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/group"
)

const (
	// answerTimeout is how long a starting node waits for the store's first response before it
	// serves without the store.
	answerTimeout = 5 * time.Second
	// compareTimeout limits how long commands wait while a starting node compares its state with a
	// reachable store. If the comparison takes longer, the Admission opens without waiting for the
	// result.
	compareTimeout = 30 * time.Second
	// identityEvery is the interval at which a node reads the store's identity, to learn whether a
	// restore has taken the store over. If so, the node stops. identityTimeout bounds each read.
	// Together they bound how long a node keeps running after a restore.
	identityEvery   = 10 * time.Second
	identityTimeout = 5 * time.Second
	// identityRetry is the pause before the next read of the identity, if the last read timed out
	// or found the store unavailable.
	identityRetry = 2 * time.Second
	// leaderRetry is the pause before the store is verified again, if the last attempt failed
	// because group 0 had no leader.
	leaderRetry = 250 * time.Millisecond
)

// Groups gives a Guard access to the cluster's groups.
type Groups interface {
	Count() int
	// Leads reports whether this node leads a group.
	Leads(group uint32) bool
	// Led returns the groups that this node leads.
	Led() []uint32
	// Lineage returns a group's lineage, covering at least all commands that were committed before
	// the call.
	Lineage(ctx context.Context, group uint32) (manifest.Lineage, error)
}

// Options configure a Guard. All fields are required.
type Options struct {
	Store    objstore.Conditional
	Identity *IdentityLoader
	Groups   Groups
	Log      *slog.Logger

	// Claimed tells the node whether the object store is known to be this cluster's own. A node
	// that starts with a new store waits for the first call of Claimed. The Guard calls it in two
	// cases while verifying the store:
	//   - With own=false, if the first attempt fails and will be retried. The store's owner is then
	//     still unknown.
	//   - With own=true, when an attempt has shown that the store belongs to this cluster and has
	//     no changes that the node lacks. The node can then run its own checks of the store. If
	//     Claimed returns an error, the attempt fails.
	Claimed func(ctx context.Context, own bool) error
	// Verified is called once, after Claimed has returned nil for own=true. The store has then
	// passed all checks, and the node may write checkpoints.
	Verified func(manifest.StoreIdentity)
	// Refuse marks the data directory as outdated, so that the node refuses to start from it again.
	// It returns the error to show to the operator.
	Refuse func(reason error) error
	// Stop stops the node. It is called at most once.
	Stop func(reason error)
}

// Guard stops its node if the object store holds changes that the node lacks, or belongs to another
// cluster. Its methods may be called concurrently.
type Guard struct {
	options   Options
	admission *Admission

	claimedTerm atomic.Uint64 // the last term in which this node claimed the root of group 0
	claims      chan struct{} // signaled each time that this node claims the root of group 0
	claimed     chan struct{} // closed when this node first claims that root
	firstClaim  sync.Once

	obstacles obstacles

	stopping iolock.Mutex // held by Stop, which may write to the data directory
	stopped  atomic.Bool
}

// NewGuard returns a Guard whose Admission is undecided. Commands wait until Run has decided
// whether to admit or reject them.
func NewGuard(o Options) *Guard {
	return &Guard{
		options: o, admission: newAdmission(), claims: make(chan struct{}, 1), claimed: make(chan struct{}),
		obstacles: obstacles{failures: make(map[string]int)},
	}
}

// Admission returns the Guard's Admission. The node must call Admission.Admit before it proposes
// any command.
func (g *Guard) Admission() *Admission { return g.admission }

// Stopped reports whether Guard.Stop has been called. From then on, the node must not write to the
// object store.
func (g *Guard) Stopped() bool { return g.stopped.Load() }

// Run does the Guard's work until ctx is done:
//  1. It waits for the store to answer, and verifies the store (see tryVerify).
//  2. It calls the heartbeat argument on a new goroutine. That function keeps writing
//     manifest.Heartbeat, the cluster's status document in the store.
//  3. It polls the store's identity, and stops the node if another cluster has taken the store
//     over.
//  4. It looks for documents that would stop the next start (see Obstacles).
func (g *Guard) Run(ctx context.Context, heartbeat func(context.Context, manifest.StoreIdentity)) {
	defer g.admission.abandon()
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { g.openUnlessAnswered(ctx) })
	id, ok := g.verify(ctx)
	if !ok {
		return
	}
	all.Go(func() { heartbeat(ctx, id) })
	all.Go(func() { g.openOnceClaimed(ctx) })
	all.Go(func() { g.watchRoots(ctx, id) })
	g.watch(ctx, id)
}

// open admits commands, unless the node is shutting down.
func (g *Guard) open(ctx context.Context) {
	if ctx.Err() == nil {
		g.admission.open()
	}
}

// openUnlessAnswered tests with one read whether the store is reachable. If the read fails or times
// out, it lets commands pass, so that the node can serve during a store outage.
func (g *Guard) openUnlessAnswered(ctx context.Context) {
	reading, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if _, err := manifest.ReadIdentity(reading, g.options.Store); err != nil && !errors.Is(err, objstore.ErrNotFound) {
		g.open(ctx)
	}
}

// openOnceClaimed opens the Admission, so that the node accepts writes. If this node leads group 0,
// it first waits until the flusher has claimed that group's root (see manifest.Writer.Claim), but
// no longer than answerTimeout.
//
// The wait matters if two nodes start at the same moment from copies of one data directory. Both
// pass the check at startup, because the store has no changes that either lacks. But only one of
// them can claim the root, and the loser stops. Without the wait, the loser could first accept
// writes, which would then be lost.
func (g *Guard) openOnceClaimed(ctx context.Context) {
	if g.options.Groups.Leads(0) {
		select {
		case <-g.claimed:
		case <-time.After(answerTimeout):
		case <-ctx.Done():
		}
	}
	g.open(ctx)
}

// verify repeats tryVerify until it succeeds, the node must stop, or ctx is done.
func (g *Guard) verify(ctx context.Context) (id manifest.StoreIdentity, ok bool) {
	o := &g.options
	failures := backoff.Backoff{Longest: answerTimeout}
	for {
		id, err := g.tryVerify(ctx)
		switch {
		case err == nil:
			return id, true
		case ctx.Err() != nil:
			return id, false
		case mustStop(err):
			g.Stop(err)
			return id, false
		case failures.Failures == 0:
			_ = o.Claimed(ctx, false)
			o.Log.Error("object store for cold objects cannot be used yet; appends go on, reads of cold objects get 503", "err", err)
		}
		pause := failures.Next()
		if group.MissedLeader(err) { // retry soon, because writes wait for admission meanwhile
			pause = leaderRetry
		}
		_ = backoff.Sleep(ctx, pause)
	}
}

// tryVerify checks that the store belongs to this cluster and holds no changes that the groups
// lack. Only then may anything be read from the store or written to it.
func (g *Guard) tryVerify(ctx context.Context) (manifest.StoreIdentity, error) {
	o := &g.options
	id, err := o.Identity.Ensure(ctx)
	if err != nil {
		// The identity is stored in group 0, which has no quorum, so the store cannot be verified
		// now. If this node leads other groups, let commands pass, so that those groups can serve.
		// If it leads none, it is merely waiting for its peers to start, and commands keep waiting.
		if len(o.Groups.Led()) > 0 {
			g.open(ctx)
		}
		return id, err
	}
	defer time.AfterFunc(compareTimeout, g.admission.open).Stop()
	if err = manifest.Claim(ctx, o.Store, id); err == nil {
		err = history{o.Groups, o.Store, id}.checkAll(ctx)
	}
	if err == nil {
		err = o.Claimed(ctx, true)
	}
	if err == nil {
		o.Verified(id)
	} else if !mustStop(err) {
		g.open(ctx)
	}
	return id, err
}

// watch polls the store's identity, and stops the node if a restore or another cluster has taken
// the store over. Every node must poll. A follower or an idle leader makes no other request to the
// store that would reveal the takeover.
func (g *Guard) watch(ctx context.Context, id manifest.StoreIdentity) {
	next := time.NewTimer(identityEvery)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		next.Reset(identityEvery)
		reading, cancel := context.WithTimeout(ctx, identityTimeout)
		present, err := manifest.ReadIdentity(reading, g.options.Store)
		cancel()
		stop := mustStop(err)
		if err == nil {
			stop, err = present.Supersedes(id), present.Admits(id)
		}
		if stop {
			g.Stop(err)
			return
		}
		g.obstacles.note(g.options.Log, manifest.IdentityKey, err)
		if errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
			next.Reset(identityRetry)
		}
	}
}

// GuardHeartbeat calls write, which writes the heartbeat. It keeps this node from overwriting the
// heartbeat of a diverged copy of the cluster that uses the same store.
//
// It detects such a copy by reading the root of group 0. If the root's writer had applied commands
// that this cluster lacks, GuardHeartbeat stops the node. It reads the root at two points:
//   - Before the write, unless this node has claimed that root in the given term, and so has
//     checked it already.
//   - After a write that failed with manifest.ErrFenced, to learn whether the other writer is such
//     a copy, or just a later leader of this cluster.
func (g *Guard) GuardHeartbeat(ctx context.Context, id manifest.StoreIdentity, term uint64, write func() error) (err error) {
	h := history{g.options.Groups, g.options.Store, id}
	if g.claimedTerm.Load() != term {
		err = h.check(ctx, 0)
	}
	if err == nil {
		err = write()
	}
	if errors.Is(err, manifest.ErrFenced) {
		err = cmp.Or(h.check(ctx, 0), err)
	}
	if errors.Is(err, manifest.ErrBehind) {
		g.Stop(err)
	}
	return err
}

// mustStop reports whether an error means that the node can never use this store.
func mustStop(err error) bool {
	return isSuperseded(err) || errors.Is(err, manifest.ErrForeign) || errors.Is(err, objstore.ErrIncompatible)
}

// isSuperseded reports whether an error means that the node's data directory is outdated, for
// example after a disk rollback or a restore. It returns false for errors that only mean that the
// wrong store is configured.
func isSuperseded(err error) bool {
	return errors.Is(err, manifest.ErrFenced) || errors.Is(err, manifest.ErrBehind)
}

// Stop stops the node. If the reason is an outdated data directory, Stop also marks the directory,
// so that the node refuses to start from it again. Without the mark, the node would serve outdated
// data if it restarted during a store outage, because it could not compare its state with the store
// then.
func (g *Guard) Stop(reason error) {
	g.stopping.Lock()
	defer g.stopping.Unlock()
	if g.stopped.Swap(true) {
		return
	}
	reason = fmt.Errorf("cold objects: %w", reason)
	if isSuperseded(reason) {
		reason = g.options.Refuse(reason)
	}
	g.admission.shut(reason)
	g.options.Stop(reason)
}

// RootClaimed tells the Guard that this node has claimed a group's root in the given term. It
// ignores all groups but group 0. The claim of that group's root ends the wait in openOnceClaimed,
// signals RootClaims, and lets GuardHeartbeat skip its check before a write.
func (g *Guard) RootClaimed(group uint32, term uint64) {
	if group != 0 {
		return
	}
	g.claimedTerm.Store(term)
	g.firstClaim.Do(func() { close(g.claimed) })
	select {
	case g.claims <- struct{}{}:
	default:
	}
}

// RootClaims returns a channel that is signaled when this node has claimed the root of group 0.
func (g *Guard) RootClaims() <-chan struct{} { return g.claims }
