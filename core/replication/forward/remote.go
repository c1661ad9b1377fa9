package forward

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"

	"golang.org/x/sync/singleflight"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Remote is a group of which this node has no replica. Everything is asked of the node that
// leads the group, in one call.
type Remote struct {
	sender
	plans    *Plans
	replicas func(group uint32) []string // names the nodes that have one
	leader   atomic.Pointer[string]      // that answered last; nil if it has to be asked for
	lookup   singleflight.Group          // for it
}

// NewRemote returns the group with this id. Its queries go with those of other groups.
func NewRemote(id uint32, replicas func(group uint32) []string, plans *Plans) *Remote {
	return &Remote{sender: sender{id: id, calls: plans.calls}, plans: plans, replicas: replicas}
}

// Propose carries out a command, as group.Engine's.
func (r *Remote) Propose(ctx context.Context, c *stream.Command) (result stream.Result, err error) {
	uncertain := false
	again := func(err error) bool {
		uncertain = uncertain || errors.Is(err, group.ErrUnknownOutcome)
		return mayRepeat(c, err)
	}
	_, err = askLeader(ctx, r, again, func(leader string) (_ struct{}, err error) {
		result, err = r.send(ctx, leader, nil, rpc.Propose, c)
		return struct{}{}, err
	})
	if err == nil && uncertain {
		err = retryOutcome(&result)
	}
	return result, err
}

// Drive has the leader complete a fork. It is not tried again, as Engine's.
func (r *Remote) Drive(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return askLeader(ctx, r, func(error) bool { return false }, func(leader string) (stream.Result, error) {
		return r.send(ctx, leader, nil, rpc.Drive, &stream.Command{Op: stream.OpActivate, Name: name, Fork: f})
	})
}

// Plan answers a query, linearizably where it is about the present stream.
func (r *Remote) Plan(ctx context.Context, q *Query) (stream.Plan, error) {
	query, since := q.encode(r.id), q.Since
	return askLeader(ctx, r, unanswered, func(leader string) (stream.Plan, error) {
		query, call := r.tracedQuery(ctx, leader, query)
		answer, err := r.plans.ask(ctx, leader, query, q.size(), since)
		since = time.Time{} // what failed need not be heard again
		endSpan(call, err)
		if answer, err = answerBody(leader, answer, err); err != nil {
			return stream.Plan{}, err
		}
		return stream.DecodePlan(answer)
	})
}

// List lists streams or metadata entries, linearizably.
func (r *Remote) List(ctx context.Context, l List) (Listed, error) {
	l.Group = r.id
	payload, err := json.Marshal(&l)
	if err != nil {
		return Listed{}, err
	}
	return askLeader(ctx, r, unanswered, func(leader string) (listed Listed, err error) {
		answer, err := r.plans.lists.ask(ctx, leader, payload, listBytes, time.Time{})
		if answer, err = answerBody(leader, answer, err); err != nil {
			return listed, err
		}
		return listed, json.Unmarshal(answer, &listed)
	})
}

// unanswered says that a question may be asked again.
func unanswered(err error) bool {
	return errors.Is(err, group.ErrNoLeader) || errors.Is(err, group.ErrUnknownOutcome) || errors.Is(err, group.ErrShutdown)
}

// askLeader asks the node that leads, and again while the question may be repeated. A node that has handed its leadership
// over knows to whom, so its successor is asked at once. The node may have waited for an election as long as a request
// may, so the time runs from the beginning.
func askLeader[T any](ctx context.Context, r *Remote, again func(error) bool, ask func(leader string) (T, error)) (answer T, err error) {
	waited, redirected := retries{end: time.Now().Add(retryTimeout)}, false
	for {
		var leader string
		if leader, err = r.lastLeader(ctx); err == nil {
			answer, err = ask(leader)
		}
		if err == nil {
			return answer, nil
		}
		if known := r.leader.Load(); known != nil && *known == leader && unanswered(err) {
			r.leader.CompareAndSwap(known, nil) // unless another one is known by now
		}
		if !again(err) {
			return answer, err
		}
		redirected = !redirected && r.leaderReplaced(ctx, leader, err) // not twice in a row: two nodes may name each other
		if !redirected && !waited.pause(ctx, nil) {
			return answer, err
		}
		if err := r.checkRoute(); err != nil {
			return answer, err
		}
	}
}

// answerBody returns what follows the status in a node's answer to a question.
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

// leaderTimeout is how long a node is asked who leads.
const leaderTimeout = 250 * time.Millisecond

// Known returns the leader that answered last, "" if it has to be asked for. It may lead no more.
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

// leaderReplaced reports whether another node leads than the one that has refused a request with err.
func (r *Remote) leaderReplaced(ctx context.Context, refused string, err error) bool {
	var remote *remoteError
	if !errors.As(err, &remote) || !errors.Is(err, group.ErrNoLeader) {
		return false
	}
	leader := r.Known()
	if leader == "" {
		leader, err = r.ask(ctx, refused)
	}
	return err == nil && leader != refused
}

// Leader asks the replicas which node leads the group. All who ask at the same time share the answer.
func (r *Remote) Leader(ctx context.Context) (string, error) { return r.ask(ctx, "") }

// ask is Leader after a node has refused a request, or "".
func (r *Remote) ask(ctx context.Context, refused string) (string, error) {
	found := r.lookup.DoChan("", func() (any, error) { return r.find(refused) })
	select {
	case answer := <-found:
		return answer.Val.(string), answer.Err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// find asks all replicas at once, because one that is cut off or about to be dropped may not hear of an election. refused is
// the node that has just refused a request, or "". It may still believe that it leads, and so may others.
func (r *Remote) find(refused string) (leader string, err error) {
	asking, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	nodes := slices.Clone(r.replicas(r.id))
	if refused != "" && !slices.Contains(nodes, refused) {
		nodes = append(nodes, refused)
	}
	answers := make(chan string, len(nodes))
	for _, node := range nodes {
		go func() {
			answer, _ := r.calls.Call(asking, node, rpc.Leader, proposeHead(r.id))
			answers <- string(answer)
		}()
	}
	for range nodes {
		if answer := <-answers; answer != "" {
			if leader = answer; leader != refused {
				break
			}
		}
	}
	if leader == "" {
		return "", fmt.Errorf("%w: no replica of group %d knows one", group.ErrNoLeader, r.id)
	}
	r.leader.Store(&leader)
	return leader, nil
}

// consent is the answer to rpc.Release and rpc.Agree.
type consent struct {
	Refused string `json:"refused,omitempty"` // why not; empty for a yes
	Term    uint64 `json:"term,omitempty"`    // of an entry that the group has committed, with rpc.Release
	Index   uint64 `json:"index,omitempty"`   // of the same
}

// ErrRefused says that another node does not agree.
var ErrRefused = errors.New("refused")

// Release asks the group's leader whether this node may drop its replica. It returns a position that is committed
// by then.
func (r *Remote) Release(ctx context.Context) (group.Position, error) {
	return askLeader(ctx, r, unanswered, func(leader string) (group.Position, error) {
		c, err := askConsent(ctx, r.calls, leader, rpc.Release, r.id)
		return group.Position{Term: c.Term, Commit: c.Index}, err
	})
}

// Agree asks a node whether it agrees to vote in a group.
func Agree(ctx context.Context, calls rpc.Caller, node string, id uint32) error {
	_, err := askConsent(ctx, calls, node, rpc.Agree, id)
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

// encodeConsent encodes an answer. The asker may ask again after an error that keeps its identity between nodes.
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
