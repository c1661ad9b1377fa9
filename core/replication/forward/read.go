package forward

import (
	"context"
	"fmt"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// Confirm implements group.Engine. On a follower it sends the leader a read-index request, and
// waits until this replica has applied that index. Concurrent reads share the request. While there
// is no leader, Confirm waits for the election.
func (e *Engine) Confirm(ctx context.Context) error { return e.confirmWith(ctx, e.awaitApplied) }

// ConfirmUnlessBehind is Confirm for reads that another node can serve. It returns ErrBehind
// instead of waiting for a replica that lags.
func (e *Engine) ConfirmUnlessBehind(ctx context.Context) error {
	return e.confirmWith(ctx, e.awaitBriefly)
}

// applyWait waits until this replica has applied a read index, or gives up.
type applyWait func(ctx context.Context, index uint64) error

func (e *Engine) confirmWith(ctx context.Context, await applyWait) error {
	var waited retries
	for {
		leader, changed := e.leader()
		err := e.confirm(ctx, leader, await)
		if err == nil || !group.MissedLeader(err) || !waited.pause(ctx, changed) {
			return err
		}
		if err := e.checkRoute(); err != nil {
			return err
		}
	}
}

// historyTimeout is how long Current waits for an unresponsive leader. The limit keeps older data
// readable during a leader failure. When Current gives up, a read of data before the stream's tail
// is served from the local replica, without waiting for an election. Those bytes never change, but
// the stream may have been deleted.
//
// The timeout does not start anew for each read. It runs from the first call that the leader left
// unanswered. So once the leader has been unresponsive for this long, further reads do not wait at
// all.
const historyTimeout = 250 * time.Millisecond

var errLeaderUnknown = fmt.Errorf("%w: this node knows of none", group.ErrNoLeader)

// Current is like ConfirmUnlessBehind, but gives up sooner. It does not wait for an election, and
// it waits at most historyTimeout for the known leader.
func (e *Engine) Current(ctx context.Context) error {
	if e.Local.Leads() {
		ctx, cancel := context.WithTimeout(ctx, historyTimeout)
		defer cancel()
		return e.Local.Confirm(ctx)
	}
	began := time.Now()
	leader, _ := e.Local.Leader()
	if leader == "" || leader == e.self {
		return errLeaderUnknown
	}
	t := e.readIndex.ask(queueKey{peer: leader}, e.id)
	if !t.silentSince.IsZero() && t.silentSince.Before(began) {
		began = t.silentSince
	}
	asking, cancel := context.WithTimeout(ctx, historyTimeout-time.Since(began))
	defer cancel()
	index, err := e.receiveIndex(asking, leader, t)
	if err != nil || e.Local.Applied() >= index {
		return err
	}
	return e.awaitBriefly(ctx, index)
}

func (e *Engine) confirm(ctx context.Context, leader string, await applyWait) error {
	if leader == e.self {
		ctx, cancel, err := e.await(ctx)
		if err != nil {
			return err
		}
		defer cancel()
		return e.Local.Confirm(ctx)
	}
	index, err := e.receiveIndex(ctx, leader, e.readIndex.ask(queueKey{peer: leader}, e.id))
	if err != nil || e.Local.Applied() >= index {
		return err
	}
	return await(ctx, index)
}

// receiveIndex waits for the response to a read-index request, passes its commit position to this
// replica, and returns the read index. It returns group.ErrNoLeader if the given leader does not
// respond or no longer leads.
func (e *Engine) receiveIndex(ctx context.Context, leader string, p pending) (uint64, error) {
	a, err := p.wait(ctx, e.Local.LeaderReplaced(leader))
	if err != nil {
		return 0, err
	}
	if !a.leads {
		return 0, fmt.Errorf("%w: node %s does not lead, or does not answer", group.ErrNoLeader, leader)
	}
	buggify.Delay("forward: between a read index and catching up")
	e.recordSkew(skew{leader, a.at.Term, a.clock - e.clock()})
	e.Local.Advance(leader, a.at)
	return a.at.ReadIndex, nil
}

// ErrBehind reports that the leader can serve a read which this replica cannot. It wraps
// group.ErrShutdown, after which nodes of all releases ask another replica.
var ErrBehind = fmt.Errorf("%w here: the replica is behind its leader", group.ErrShutdown)

// lagTimeout is how long a replica may take to apply a read index before it counts as behind.
const lagTimeout = 250 * time.Millisecond

// awaitBriefly waits until this replica has applied the log up to the given index. It returns
// ErrBehind after lagTimeout.
func (e *Engine) awaitBriefly(ctx context.Context, index uint64) error {
	waiting, cancel := context.WithTimeoutCause(ctx, lagTimeout, ErrBehind)
	defer cancel()
	err := e.Local.WaitApplied(waiting, index)
	if err != nil && context.Cause(waiting) == ErrBehind {
		return ErrBehind
	}
	return err
}

const (
	// applyTimeout is how long Confirm waits for this replica to apply the read index. After that,
	// it starts over: it looks up the leader, which may have changed meanwhile, and asks it for a
	// new read index.
	applyTimeout = 2 * time.Second
	// routeCheckInterval is how often a read that waits for this replica to catch up checks whether
	// the node still uses the replica (see checkRoute). A replica that has left the group gets no
	// more log entries, so the read must stop waiting for it.
	routeCheckInterval = 100 * time.Millisecond
)

// awaitApplied waits until this replica has applied the log up to the given index. It returns an
// error after applyTimeout, when ctx ends, or when the node stops using this replica.
func (e *Engine) awaitApplied(ctx context.Context, index uint64) (err error) {
	for range applyTimeout / routeCheckInterval {
		waiting, cancel := context.WithTimeout(ctx, routeCheckInterval)
		err = e.Local.WaitApplied(waiting, index)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := e.checkRoute(); err != nil {
			return err
		}
	}
	return err
}

// Clock estimates the time on the leader's clock, in Unix milliseconds. All nodes use this time to
// decide whether a stream has expired. A follower takes its own time, and adds the clock difference
// that it measured when it last got a read index from the leader.
func (e *Engine) Clock() int64 {
	if e.Local.Leads() {
		return e.clock()
	}
	if s := e.skew.Load(); s != nil {
		return e.clock() + s.ahead
	}
	return e.clock()
}

// Skew returns the leader's id, and how far its clock was ahead of this node's when it last sent a
// read index. The id is "" if this node is the leader, or if no leader has responded yet.
func (e *Engine) Skew() (leader string, ahead time.Duration) {
	s := e.skew.Load()
	if s == nil || e.Local.Leads() {
		return "", 0
	}
	return s.leader, time.Duration(s.ahead) * time.Millisecond
}

// skew is one measurement of how far a leader's clock is ahead of this node's clock, in
// milliseconds. It also records which leader was measured, and in which term.
type skew struct {
	leader string
	term   uint64
	ahead  int64
}

// recordSkew replaces the stored clock difference with the new measurement s. If the stored one was
// measured against the leader of a later term than s.term, s is outdated and is ignored.
func (e *Engine) recordSkew(s skew) {
	for {
		known := e.skew.Load()
		if known != nil && (known.term > s.term || *known == s) || e.skew.CompareAndSwap(known, &s) {
			return
		}
	}
}

// pending refers to one read-index request in a batch.
type pending struct {
	*batch
	index int
}

// errLeaderChanged ends the wait for a response from a leader that has been replaced.
var errLeaderChanged = fmt.Errorf("%w: another node leads", group.ErrNoLeader)

// wait returns the response to the request. It returns an error instead if leaderReplaced is closed
// or ctx ends first, or if the peer was busy.
//
// wait notices these two events only once the response is late, that is, after hedgeDelay. Until
// then it blocks on p.doneOrLate alone, because a select on several channels would cost more than
// everything else that wait does.
func (p pending) wait(ctx context.Context, leaderReplaced <-chan struct{}) (a response, err error) {
	<-p.doneOrLate
	select {
	case <-p.done:
		return p.read(), p.refusal
	default:
	}
	select {
	case <-p.done:
		return p.read(), p.refusal
	case <-leaderReplaced:
		return a, errLeaderChanged
	case <-ctx.Done():
		return a, fmt.Errorf("%w: %w", group.ErrNoLeader, context.Cause(ctx))
	}
}

// waitUnlessLate is like wait, but returns false as soon as the response is late.
func (p pending) waitUnlessLate() (a response, ok bool) {
	<-p.doneOrLate
	select {
	case <-p.done:
		return p.read(), true
	default:
		return a, false
	}
}

// read returns the response to the request. Call it only after the call is done. If the call
// failed, read returns the zero response, which confirms nothing. The caller need not know why it
// failed, because a read-index request has no side effects and can always be retried.
func (p pending) read() response {
	if p.answer == nil {
		return response{}
	}
	return decodeResponse(p.answer[p.index*responseBytes:])
}

// Verify confirms that this node still leads the given group in the given term. others lists the
// voters it may ask, and need is the number of confirmations required. A voter confirms by
// responding that it knows of no later term. Only requests that are sent after Verify was called
// can yield a confirmation.
//
// At first, Verify asks only as many voters as it needs, and skips those that were recently
// unresponsive. If that does not yield enough confirmations within hedgeDelay, it asks all voters.
func (r *ReadIndex) Verify(ctx context.Context, id uint32, term uint64, others []string, need int) error {
	var buf [4]pending
	asked := buf[:0]
	for i := 0; i < len(others) && len(asked) < need; i++ {
		if to := r.queueFor(verifyQueue(ctx, others, i)); !to.avoided() {
			asked = append(asked, to.ask(id))
		}
	}
	agreed := 0
	for _, t := range asked {
		if a, ok := t.waitUnlessLate(); ok && t.confirms(a, term) {
			agreed++
		}
	}
	if agreed >= need {
		return nil
	}
	return r.verifyAll(ctx, id, term, others, need)
}

// verifyQueue returns the queue through which a leader asks the voter others[turn] to confirm its
// term.
//
// For a leader's own reads in a group of up to three voters, this is the ordinary queue to that
// voter. That queue also carries the read-index requests that this node sends as a follower in
// other groups.
//
// A confirmation that a follower's request waits for must not share that queue, because a queue has
// only one call in flight. Suppose that nodes A and B lead different groups, and each has sent the
// other a request as a follower. To answer, A needs a confirmation from B, and B needs one from A.
// But on each node, the request for that confirmation would wait behind the unanswered request that
// the node sent as a follower. So such confirmations use a separate queue. The length of others
// does not identify them, because it leaves out the follower.
//
// With more than three voters, a leader's own reads use the separate queue too, where they share
// calls with those.
func verifyQueue(ctx context.Context, others []string, turn int) queueKey {
	return queueKey{peer: others[turn], vote: len(others) > 2 || ctx.Value(forFollower{}) != nil}
}

// forFollower is the key of a context value that marks the work of answering a follower's
// read-index request.
type forFollower struct{}

// verifyAll is the slow path of Verify, which asks all other voters.
func (r *ReadIndex) verifyAll(ctx context.Context, id uint32, term uint64, others []string, need int) error {
	invariants.Mark("forward: a leader asks all voters to confirm its term")
	agreed := make(chan bool, len(others))
	for i := range others {
		t := r.ask(verifyQueue(ctx, others, i), id)
		go func() {
			a, err := t.wait(ctx, nil)
			agreed <- err == nil && t.confirms(a, term)
		}()
	}
	for range others {
		if <-agreed {
			need--
		}
		if need <= 0 {
			return nil
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %d more of %d nodes had to agree", group.ErrNoLeader, need, len(others))
}

// confirms reports whether the peer's response confirms that this node leads in the given term.
// Both of these must hold:
//   - The peer knows of no later term than the one in the request.
//   - The request carried the given term. A request gets this node's current term only when it is
//     sent, and a later term may have begun while it was queued. The response is then about that
//     later term, and confirms nothing.
func (p pending) confirms(a response, term uint64) bool { return a.agrees && p.terms[p.index] == term }
