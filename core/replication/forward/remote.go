package forward

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/rpc"

	"golang.org/x/sync/singleflight"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Remote gives access to a group of which this node has no replica. Each operation is one call to
// the group's leader. If that is late, queries go to followers too (see leaderOrFollower).
type Remote struct {
	sender
	plans    *Plans
	replicas func(group uint32) []string // returns the nodes that have a replica
	leader   atomic.Pointer[string]      // the cached leader; nil if it must be looked up
	lookup   singleflight.Group          // merges concurrent lookups of the leader
	local    func() Local                // set by FollowElections; may be nil

	// lateUntil is the time until which queries go to followers without waiting for the leader.
	lateUntil atomic.Pointer[time.Time]
}

// NewRemote returns the Remote for the given group. Its queries are batched with those of all other
// groups that share the same Plans.
func NewRemote(id uint32, replicas func(group uint32) []string, plans *Plans) *Remote {
	return &Remote{id: id, calls: plans.calls, counts: new(Stats), plans: plans, replicas: replicas}
}

// FollowElections registers a callback that returns this node's replica of the group, or nil. A
// replica that lags still learns of elections, which end the wait for a leader that hangs. Call it
// before the first request.
func (r *Remote) FollowElections(local func() Local) { r.local = local }

// replaced returns the channel for send, or nil unless the local replica follows that leader: it
// may be outdated.
func (r *Remote) replaced(leader string) <-chan struct{} {
	if r.local == nil {
		return nil
	}
	if local := r.local(); local != nil {
		if known, _ := local.Leader(); known == leader {
			return local.LeaderReplaced(leader)
		}
	}
	return nil
}

// Propose forwards a command to the leader. It has the contract of Engine.Propose.
func (r *Remote) Propose(ctx context.Context, c *stream.Command) (result stream.Result, err error) {
	var attempts Attempts
	again := func(err error) bool {
		attempts.Note(err)
		return mayRepeat(c, err)
	}
	_, err = askLeader(ctx, r, again, func(leader string) (_ struct{}, err error) {
		result, err = r.send(ctx, leader, r.replaced(leader), rpc.Propose, c)
		return struct{}{}, err
	})
	return result, attempts.Outcome(&result, err)
}

// Drive asks the leader to finish creating a fork that is not visible yet. Like Engine.Drive, it
// does not retry.
func (r *Remote) Drive(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return askLeader(ctx, r, func(error) bool { return false }, func(leader string) (stream.Result, error) {
		return r.send(ctx, leader, r.replaced(leader), rpc.Drive, &stream.Command{Op: stream.OpActivate, Name: name, Fork: f})
	})
}

// Plan sends a query to the group's leader, and returns the locations of the requested bytes.
//   - If q.ID is 0, the query is about the stream that now has the name, and the response is
//     linearizable.
//   - Otherwise q.ID identifies the stream that an earlier read has found. Such a query only
//     continues that read, so its response need not be linearizable.
func (r *Remote) Plan(ctx context.Context, q *Query) (stream.Plan, error) {
	query, since := q.encode(r.id), q.Since
	return leaderOrFollower(ctx, r, func(ctx context.Context) (stream.Plan, error) {
		return askLeader(ctx, r, unanswered, func(leader string) (stream.Plan, error) {
			plan, err := r.planAt(ctx, leader, query, q.size(), since)
			since = time.Time{} // a retry needs a new call, not the response that has just failed
			return plan, err
		})
	}, func(ctx context.Context, follower string) (stream.Plan, error) {
		if q.ID == 0 {
			return r.planAt(ctx, follower, query, q.size(), time.Time{})
		}
		return r.continueAt(ctx, follower, q)
	})
}

// continueAt sends a query with an ID to a follower. Such a query gets no read index, so a
// linearizable one precedes it: an outdated replica would name cold objects that are gone. A
// refusal is not final, because the leader may still pin a deleted stream for this reader.
func (r *Remote) continueAt(ctx context.Context, follower string, q *Query) (stream.Plan, error) {
	head := Query{Name: q.Name}
	if _, err := r.planAt(ctx, follower, head.encode(r.id), head.size(), time.Time{}); !definite(err) {
		return stream.Plan{}, err
	}
	plan, err := r.planAt(ctx, follower, q.encode(r.id), q.size(), time.Time{})
	if err != nil {
		return plan, fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return plan, nil
}

// planAt sends an encoded query to a node (see Plans.ask).
func (r *Remote) planAt(ctx context.Context, node string, query []byte, size uint64, since time.Time) (stream.Plan, error) {
	query, call := r.tracedQuery(ctx, node, query)
	answer, err := r.plans.ask(ctx, node, query, size, since)
	endSpan(call, err)
	if answer, err = answerBody(node, answer, err); err != nil {
		return stream.Plan{}, err
	}
	return stream.DecodePlan(r.id, answer)
}

// List lists streams or metadata entries, linearizably.
func (r *Remote) List(ctx context.Context, l List) (Listed, error) {
	l.Group = r.id
	payload, err := json.Marshal(&l)
	if err != nil {
		return Listed{}, err
	}
	listAt := func(ctx context.Context, node string) (listed Listed, err error) {
		answer, err := r.plans.lists.ask(ctx, node, payload, listBytes+uint64(len(payload)), time.Time{})
		if answer, err = answerBody(node, answer, err); err != nil {
			return listed, err
		}
		return listed, json.Unmarshal(answer, &listed)
	}
	return leaderOrFollower(ctx, r, func(ctx context.Context) (Listed, error) {
		return askLeader(ctx, r, unanswered, func(leader string) (Listed, error) { return listAt(ctx, leader) })
	}, listAt)
}

// unanswered reports whether err means that a read-only request got no result and may be retried.
func unanswered(err error) bool {
	return group.MissedLeader(err) || errors.Is(err, group.ErrUnknownOutcome) || errors.Is(err, group.ErrShutdown)
}

// askLeader calls the ask function with the id of the group's leader. It retries after each error
// for which shouldRetry returns true, normally after a pause. It skips the pause if the node
// rejected the request because another node has taken over as the leader.
//
// askLeader stops retrying after retryTimeout. The timeout starts before the first attempt, because
// even the first attempt may wait a long time for an election.
func askLeader[T any](ctx context.Context, r *Remote, shouldRetry func(error) bool, ask func(leader string) (T, error)) (answer T, err error) {
	waited, redirected := retries{end: time.Now().Add(retryTimeout)}, false
	for {
		var leader string
		if leader, err = r.lastLeader(ctx); err == nil {
			buggify.Delay("forward: between looking up a remote leader and asking it")
			answer, err = ask(leader)
		}
		if err == nil {
			return answer, nil
		}
		r.failed(leader, err)
		if !shouldRetry(err) {
			return answer, err
		}
		// If another node has taken over as the leader, retry at once, without a pause. But never
		// do so twice in a row: two nodes may each name the other as the leader, and the loop would
		// then spin.
		redirected = !redirected && r.leaderReplaced(ctx, leader, err)
		if !redirected && !waited.pause(ctx, nil) {
			return answer, err
		}
		if err := r.checkRoute(); err != nil {
			return answer, err
		}
	}
}

// failed forgets the cached leader if err shows that it may no longer lead.
func (r *Remote) failed(leader string, err error) {
	if known := r.leader.Load(); known != nil && *known == leader && unanswered(err) {
		invariants.Mark("forward: the cached leader of a remote group fails")
		r.leader.CompareAndSwap(known, nil) // unless another request has already found a new leader
	}
}

// answerBody returns the body of a node's response to a read-only request, or the error that the
// response encodes.
func answerBody(node string, answer []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, callError(err)
	}
	if len(answer) > 0 && answer[0] == statusAnswer {
		return answer[1:], nil
	}
	result, err := decodeOutcome(node, answer)
	if err == nil {
		err = result.Err
	}
	if err == nil {
		err = errWire
	}
	return nil, err
}

// leaderTimeout limits the lookup of a group's leader.
const leaderTimeout = 250 * time.Millisecond

// Known returns the cached leader, which may be outdated, or "" if there is none.
func (r *Remote) Known() string {
	if known := r.leader.Load(); known != nil {
		return *known
	}
	return ""
}

func (r *Remote) lastLeader(ctx context.Context) (string, error) {
	if known := r.Known(); known != "" {
		return known, nil
	}
	return r.Leader(ctx)
}

// leaderReplaced reports whether a request failed because it went to a former leader. refusedBy is
// the node that the request went to. Both of these must hold:
//   - That node responded with group.ErrNoLeader.
//   - A different node is known to lead. If no leader is cached, leaderReplaced asks the group's
//     replicas.
func (r *Remote) leaderReplaced(ctx context.Context, refusedBy string, err error) bool {
	var remote *remoteError
	if !errors.As(err, &remote) || !errors.Is(err, group.ErrNoLeader) {
		return false
	}
	leader := r.Known()
	if leader == "" {
		leader, err = r.ask(ctx, refusedBy)
	}
	return err == nil && leader != refusedBy
}

// Leader asks the replicas which node leads the group. Concurrent callers share one lookup.
func (r *Remote) Leader(ctx context.Context) (string, error) { return r.ask(ctx, "") }

// ask looks up the group's leader. Concurrent callers share one call of find.
func (r *Remote) ask(ctx context.Context, refusedBy string) (string, error) {
	found := r.lookup.DoChan("", func() (any, error) { return r.find(refusedBy) })
	select {
	case answer := <-found:
		return answer.Val.(string), answer.Err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// find asks the group's replicas which node leads, and caches the result. It asks all of them in
// parallel, because a partitioned or removed replica may have missed an election.
//
// refusedBy is the node that has just rejected a request, or "". Some replicas may still believe
// that refusedBy is the leader, so find prefers a response that names a different node.
func (r *Remote) find(refusedBy string) (leader string, err error) {
	asking, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	nodes := slices.Clone(r.replicas(r.id))
	if refusedBy != "" && !slices.Contains(nodes, refusedBy) {
		nodes = append(nodes, refusedBy)
	}
	answers := make(chan queryResult[string], len(nodes))
	for _, node := range nodes {
		go func() {
			answer, err := r.calls.Call(asking, node, rpc.Leader, proposeHead(r.id))
			answers <- queryResult[string]{string(answer), err}
		}()
	}
	var busy error // error from a replica that may know the leader
	for range nodes {
		answer := <-answers
		if errors.Is(answer.err, rpc.ErrBusy) {
			busy = answer.err
		}
		leader = cmp.Or(answer.value, leader)
		if leader != "" && leader != refusedBy {
			break
		}
	}
	if leader == "" && busy != nil {
		return "", callError(busy)
	}
	if leader == "" {
		return "", fmt.Errorf("%w: no replica of group %d knows one", group.ErrNoLeader, r.id)
	}
	buggify.Delay("forward: between finding a leader and caching it")
	r.leader.Store(&leader)
	return leader, nil
}

// consent is the response to one of three calls that ask for permission:
//   - With rpc.Release, a node asks the group's leader whether it may drop its own replica.
//   - With rpc.Agree, the leader asks a learner whether it may promote that learner to a voter.
//   - With rpc.Prepared, the leader asks a voter whether it may propose the group's planned split.
type consent struct {
	Refused string `json:"refused,omitempty"` // the reason for a refusal; empty if the node agrees
	Term    uint64 `json:"term,omitempty"`    // for rpc.Release: the term of a committed entry
	Index   uint64 `json:"index,omitempty"`   // for rpc.Release: the index of that entry
}

// ErrRefused reports that another node has refused a Release, Agree or Prepared request.
var ErrRefused = errors.New("refused")

// Release asks the group's leader whether this node may drop its replica. If so, it returns the
// leader's commit position, which a candidate's log must reach to get this node's vote from then on
// (see raftnode.Node.Release).
func (r *Remote) Release(ctx context.Context) (group.Position, error) {
	return askLeader(ctx, r, unanswered, func(leader string) (group.Position, error) {
		c, err := askConsent(ctx, r.calls, leader, rpc.Release, r.id)
		return group.Position{Term: c.Term, Commit: c.Index}, err
	})
}

// Agree asks the given node whether it may be promoted to a voter of the group id. It returns nil
// if the node agrees.
func Agree(ctx context.Context, calls rpc.Caller, node string, id uint32) error {
	_, err := askConsent(ctx, calls, node, rpc.Agree, id)
	return err
}

// Prepared asks the given node whether it is prepared for the planned split of the group id. The
// error wraps ErrRefused if the node needs more time.
func Prepared(ctx context.Context, calls rpc.Caller, node string, id uint32) error {
	_, err := askConsent(ctx, calls, node, rpc.Prepared, id)
	return err
}

func askConsent(ctx context.Context, calls rpc.Caller, node string, m rpc.Method, id uint32) (c consent, err error) {
	answer, err := calls.Call(ctx, node, m, proposeHead(id))
	if answer, err = answerBody(node, answer, err); err != nil {
		return c, err
	}
	if err = json.Unmarshal(answer, &c); err == nil && c.Refused != "" {
		err = fmt.Errorf("%w by node %s: %s", ErrRefused, node, c.Refused)
	}
	return c, err
}

// Release answers rpc.Release.
func (s *Server) Release(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if len(payload) != groupBytes {
		return nil, errWire
	}
	p, err := s.node.ReleaseHere(ctx, binary.LittleEndian.Uint32(payload), from)
	return encodeConsent(consent{Term: p.Term, Index: p.Commit}, err)
}

// Agree answers rpc.Agree.
func (s *Server) Agree(payload []byte) ([]byte, error) {
	if len(payload) != groupBytes {
		return nil, errWire
	}
	return encodeConsent(consent{}, s.node.AgreeToVote(binary.LittleEndian.Uint32(payload)))
}

// Prepared answers rpc.Prepared.
func (s *Server) Prepared(payload []byte) ([]byte, error) {
	if len(payload) != groupBytes {
		return nil, errWire
	}
	return encodeConsent(consent{}, s.node.PreparedToSplit(binary.LittleEndian.Uint32(payload)))
}

// encodeConsent encodes the response to a call that asks for permission. An error from wireErrors
// is sent with its status byte, so that the caller can recognize it and retry. Any other error is
// sent as text in consent.Refused.
func encodeConsent(c consent, err error) ([]byte, error) {
	if err != nil && statusOf(err) != 0 {
		return encodeOutcome(nil, err), nil
	}
	if err != nil {
		c = consent{Refused: err.Error()}
	}
	encoded, err := json.Marshal(&c)
	return append([]byte{statusAnswer}, encoded...), err
}
