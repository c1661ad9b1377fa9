package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/replication/group"
)

const (
	// answerTimeout is how long a start waits for the store's first answer before it serves
	// without the store.
	answerTimeout = 5 * time.Second
	// compareTimeout is how long a start waits for the whole comparison with a store that answers.
	compareTimeout = 30 * time.Second
	// identityEvery is the time between two reads of the store's identity. With identityTimeout it
	// bounds how long a node goes on after a restore.
	identityEvery   = 10 * time.Second
	identityTimeout = 5 * time.Second
	// identityRetry is the pause after a read that failed.
	identityRetry = 2 * time.Second
)

// storeGuard keeps a node from serving or writing against an object store that has moved on
// without it: after a disk rollback, beside a copy of its directory, or after a restore.
type storeGuard struct {
	node     *Node
	gate     *writeGate
	claimed  chan struct{} // closed when this node has first claimed the root of group 0
	claim    sync.Once
	stopping sync.Once
	stopped  atomic.Bool // the store must not be written any more
}

func newStoreGuard(n *Node) *storeGuard {
	return &storeGuard{node: n, gate: newWriteGate(), claimed: make(chan struct{})}
}

// AwaitStore returns nil once the node has compared itself with its object store, or has found
// the store unreachable. Otherwise it returns the reason why the node must not serve.
func (n *Node) AwaitStore(ctx context.Context) error { return n.gate().wait(ctx) }

func (n *Node) gate() *writeGate {
	if n.guard == nil {
		return nil
	}
	return n.guard.gate
}

// run verifies the store as soon as it answers. Then it writes the heartbeat and watches the
// store's identity until ctx is done.
func (s *storeGuard) run(ctx context.Context) {
	defer s.gate.abandon()
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { s.openUnlessAnswered(ctx) })
	id, ok := s.verify(ctx)
	if !ok {
		return
	}
	all.Go(func() { s.node.beat(ctx, id) })
	all.Go(func() { s.openOnceClaimed(ctx) })
	s.watch(ctx, id)
}

// open lets the node serve, unless a wait has ended only because the node closes.
func (s *storeGuard) open(ctx context.Context) {
	if ctx.Err() == nil {
		s.gate.open()
	}
}

// openUnlessAnswered lets the node serve during an outage of the store.
func (s *storeGuard) openUnlessAnswered(ctx context.Context) {
	reading, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if _, err := manifest.ReadIdentity(reading, s.node.roots); err != nil && !errors.Is(err, objstore.ErrNotFound) {
		s.open(ctx)
	}
}

// openOnceClaimed lets the node serve. The leader of group 0 first waits for its claim of that
// root, which decides between two copies of a directory that start at the same moment.
func (s *storeGuard) openOnceClaimed(ctx context.Context) {
	if s.node.term(metadataGroup) != 0 {
		select {
		case <-s.claimed:
		case <-time.After(answerTimeout):
		case <-ctx.Done():
		}
	}
	s.open(ctx)
}

// verify repeats tryVerify until it succeeds, the node must stop, or ctx is done.
func (s *storeGuard) verify(ctx context.Context) (id manifest.Identity, ok bool) {
	o := &s.node.options
	failures := backoff.Backoff{Schedule: backoff.Schedule{Longest: answerTimeout}}
	for {
		id, err := s.tryVerify(ctx)
		switch {
		case err == nil:
			return id, true
		case ctx.Err() != nil:
			return id, false
		case mustStop(err):
			s.stop(err)
			return id, false
		case failures.Failures == 0:
			_ = o.Claimed(ctx, false)
			o.Logger.Error("bucket for cold objects cannot be used yet; appends go on, reads of cold objects get 503", "err", err)
		}
		pause := failures.Next()
		if errors.Is(err, group.ErrNoLeader) { // writes wait for the next attempt
			pause = metadataPause
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// tryVerify checks that the store is this cluster's and has no other history. Only then may
// anything be read from the store or written to it.
func (s *storeGuard) tryVerify(ctx context.Context) (manifest.Identity, error) {
	n := s.node
	id, err := n.storeIdentity(ctx)
	if err != nil {
		// Group 0 has no quorum. A member that waits for its peers keeps the gate closed, but one
		// that leads other groups has to serve them.
		if slices.ContainsFunc(n.replicas(), func(g *nodeGroup) bool { return g.leads.Load() }) {
			s.open(ctx)
		}
		return id, err
	}
	defer time.AfterFunc(compareTimeout, s.gate.open).Stop()
	if err = manifest.Claim(ctx, n.roots, id); err == nil {
		err = storeHistory{n, id}.checkAll(ctx)
	}
	if err == nil {
		err = n.options.Claimed(ctx, true)
	}
	if err == nil {
		n.flusher.Claimed(n.roots, id)
	} else if !mustStop(err) {
		s.open(ctx)
	}
	return id, err
}

// watch stops the node when the store has been taken over. Every node does this itself, because a
// follower or an idle leader makes no other request that would tell it.
func (s *storeGuard) watch(ctx context.Context, id manifest.Identity) {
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
		err := manifest.CheckOwner(reading, s.node.roots, id)
		cancel()
		if mustStop(err) {
			s.stop(err)
			return
		}
		if errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
			next.Reset(identityRetry)
		}
	}
}

// heartbeat calls write unless the heartbeat may be another history's. The root of group 0 tells:
// it is compared when this node has not claimed it yet, and when the heartbeat has a later writer.
func (s *storeGuard) heartbeat(ctx context.Context, id manifest.Identity, term uint64, write func() error) (err error) {
	history := storeHistory{s.node, id}
	if s.node.at(metadataGroup).claimedTerm.Load() != term {
		err = history.check(ctx, metadataGroup)
	}
	if err == nil {
		err = write()
	}
	if errors.Is(err, manifest.ErrFenced) {
		err = cmp.Or(history.check(ctx, metadataGroup), err)
	}
	if errors.Is(err, manifest.ErrBehind) {
		s.stop(err)
	}
	return err
}

// mustStop reports whether an error rules out that the node goes on with its store.
func mustStop(err error) bool {
	return isSuperseded(err) || errors.Is(err, manifest.ErrForeign) || errors.Is(err, objstore.ErrIncompatible)
}

// isSuperseded reports whether an error is about the data directory rather than the choice of store.
func isSuperseded(err error) bool {
	return errors.Is(err, manifest.ErrFenced) || errors.Is(err, manifest.ErrBehind)
}

// stop ends the node. A superseded directory records why, so that it does not serve again during
// an outage of the store.
func (s *storeGuard) stop(reason error) {
	s.stopping.Do(func() {
		n := s.node
		s.stopped.Store(true)
		reason = fmt.Errorf("cold objects: %w", reason)
		if isSuperseded(reason) {
			reason = n.directory.refuse(reason, n.options.Now())
		}
		s.gate.shut(reason)
		n.stop() // the flusher must not go on with other groups
		n.options.OnFatal(reason)
	})
}

// rootClaimed is told that this node has claimed the root of a group.
func (s *storeGuard) rootClaimed(id uint32) {
	if id != metadataGroup {
		return
	}
	s.claim.Do(func() { close(s.claimed) })
	select {
	case s.node.elected <- struct{}{}:
	default:
	}
}
