package forward_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// fakeLocal is a group as one node has it, and does what the test says.
type fakeLocal struct {
	group.Engine // supplies the methods that the package never calls
	propose      func(context.Context, *stream.Command) (stream.Result, error)
	confirm      func(context.Context) error
	idle         bool
	doubted      bool // one voter's word is not enough
	term         uint64
	contact      time.Duration // time since the leader was heard
	stuck        bool          // nothing more is applied

	mu       sync.Mutex
	leader   string
	changed  chan struct{}
	leads    bool
	at       group.Position
	advanced []group.Position
	proposed []stream.Command
}

func newLocal(leader string, leads bool) *fakeLocal {
	return &fakeLocal{leader: leader, leads: leads, changed: make(chan struct{})}
}

// elect makes another node the leader.
func (l *fakeLocal) elect(leader string, here bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leader, l.leads = leader, here
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *fakeLocal) Leads() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leads
}

func (l *fakeLocal) Leader() (string, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leader, l.changed
}

// LeaderReplaced knows no leader before the present one, and no other node that waits.
func (l *fakeLocal) LeaderReplaced(id string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leader != id {
		past := make(chan struct{})
		close(past)
		return past
	}
	return l.changed
}

func (l *fakeLocal) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	l.mu.Lock()
	l.proposed = append(l.proposed, *c)
	l.mu.Unlock()
	if l.propose == nil {
		return stream.Result{}, nil
	}
	return l.propose(ctx, c)
}

func (l *fakeLocal) Confirm(ctx context.Context) error {
	if l.confirm == nil {
		return nil
	}
	return l.confirm(ctx)
}

func (l *fakeLocal) ReadIndex(context.Context, string, uint64) (group.Position, error) {
	p, leads := l.Position()
	if !leads {
		return p, group.ErrNoLeader
	}
	return p, nil
}

func (l *fakeLocal) TryReadIndex(_ string, term uint64) (group.Position, bool) {
	p, leads := l.Position()
	return p, leads && term <= l.term && !l.doubted
}

func (l *fakeLocal) Hears(within time.Duration) bool { return l.contact < within }

func (l *fakeLocal) Applied() uint64 { return 0 }

func (l *fakeLocal) CurrentTerm() uint64 { return l.term }

func (l *fakeLocal) Position() (group.Position, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at, l.leads
}

func (l *fakeLocal) Idle(group.Position) bool { return l.idle }

func (l *fakeLocal) Advance(_ string, p group.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanced = append(l.advanced, p)
}

func (l *fakeLocal) notified() []group.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.advanced)
}

func (l *fakeLocal) seen() []stream.Command {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.proposed)
}

func (l *fakeLocal) WaitApplied(ctx context.Context, _ uint64) error {
	if !l.stuck {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// fakeNode is a node with some groups and a clock.
type fakeNode struct {
	groups  map[uint32]*fakeLocal
	clock   int64
	refuses error // error for requests to release a replica or to vote
}

func (n *fakeNode) Local(id uint32) forward.Local {
	if l, ok := n.groups[id]; ok {
		return l
	}
	return nil
}

func (n *fakeNode) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	c.Now = n.clock
	return n.groups[id].Propose(ctx, c)
}

func (n *fakeNode) BeginHere(id uint32, proposals []group.Proposal, reply group.Reply) error {
	for i := range proposals {
		p := &proposals[i]
		p.Result, p.Err = n.ProposeHere(p.Context, id, p.Command)
	}
	reply.Done()
	reply.Send()
	return nil
}

func (n *fakeNode) DriveHere(_ context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return stream.Result{Next: stream.Offset{Position: f.At}, Info: &stream.Info{Name: name}}, nil
}

// PlanHere plans all that is asked for in memory, up to a page.
func (n *fakeNode) PlanHere(_ context.Context, _ uint32, q *forward.Query) (stream.Plan, error) {
	if q.Name != name {
		return stream.Plan{}, fmt.Errorf("%w: %s", stream.ErrNotFound, q.Name)
	}
	data := make([]byte, min(q.Max, 1<<20))
	from, to := q.From.Position, q.From.Position+uint64(len(data))
	return stream.Plan{
		Info: stream.Info{Name: q.Name, ID: q.ID, Tail: 9}, From: from, To: to,
		Spans: []stream.Span{{From: from, To: to, Hot: [][]byte{data}}},
	}, nil
}

// ListHere lists one stream and one record.
func (n *fakeNode) ListHere(_ context.Context, l *forward.List) (forward.Listed, error) {
	if l.Metadata {
		return forward.Listed{Metadata: []forward.Entry{{Key: l.Prefix, Value: []byte{0, 255}, Version: 7}}}, nil
	}
	return forward.Listed{Streams: []stream.Info{{Name: l.First, ID: 1, Tail: 9}}}, nil
}

// ReleaseHere implements forward.Node.
func (n *fakeNode) ReleaseHere(_ context.Context, _ uint32, node string) (p group.Position, err error) {
	if n.refuses != nil {
		return p, n.refuses
	}
	return group.Position{Term: 3, Commit: uint64(len(node))}, nil
}

// PreparedToSplit implements forward.Node.
func (n *fakeNode) PreparedToSplit(uint32) error { return n.refuses }

// AgreeToVote implements forward.Node.
func (n *fakeNode) AgreeToVote(uint32) error { return n.refuses }

func (n *fakeNode) Clock() int64 { return n.clock }

// message is what was sent to a node.
type message struct {
	peer    string
	method  rpc.Method
	payload []byte
}

// fakeCalls answers calls as the test says and keeps what was sent.
type fakeCalls struct {
	answer func(ctx context.Context, m message) ([]byte, error)

	mu   sync.Mutex
	sent []message
}

// silent are calls to peers that agree, but one that never answers.
func silent(peer string) *fakeCalls {
	return &fakeCalls{answer: func(ctx context.Context, m message) ([]byte, error) {
		if m.peer == peer {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return agreeing(m), nil
	}}
}

func (c *fakeCalls) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	return c.answer(ctx, c.keep(peer, m, payload...))
}

func (c *fakeCalls) CallUntil(ctx context.Context, u rpc.Until, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	if u.Retryable {
		go func() {
			select {
			case <-u.Cancel:
				leave()
			case <-ctx.Done():
			}
		}()
	}
	return c.Call(ctx, peer, m, payload...)
}

func (c *fakeCalls) Notify(peer string, m rpc.Method, payload []byte) bool {
	c.keep(peer, m, payload)
	return true
}

func (c *fakeCalls) keep(peer string, m rpc.Method, payload ...[]byte) message {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := message{peer, m, slices.Concat(payload...)}
	c.sent = append(c.sent, kept)
	return kept
}

func (c *fakeCalls) messages() []message {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.sent)
}

// to answers calls with a server.
func to(s *forward.Server) func(context.Context, message) ([]byte, error) {
	return func(ctx context.Context, m message) ([]byte, error) {
		return s.Answer(ctx, m.method, "a", m.payload)
	}
}

// fixed is a clock that stands still.
func fixed(at int64) func() int64 { return func() int64 { return at } }
