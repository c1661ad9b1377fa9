package forward

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/rpc"
)

// Notices sends the leader's commit index to followers when no further log entry would carry it.
// Raft itself would send it only after its commit timeout. That timeout is long, to keep idle
// groups cheap, so waiting for it would delay live readers on followers.
type Notices struct {
	node  Node
	calls rpc.Caller
	nodes func(group uint32) []string

	armed  atomic.Bool // send is scheduled, and has not taken any group yet
	shards [noticeShards]noticeShard
}

// noticeShards is the number of locks over which groups are spread, so that their commits do not
// contend for one.
const noticeShards = 16

type noticeShard struct {
	mu     sync.Mutex
	groups []uint32 // groups with a commit since the last notice, each once
}

// noticeDelay is how long a commit notice is held back, so that the notices of many groups share
// one message. If a group replicates another log entry meanwhile, that entry carries the commit
// index, and the group needs no notice.
const noticeDelay = 2 * time.Millisecond

// NewNotices returns the notice sender of node n. The nodes function returns the other nodes that
// have a replica of a group.
func NewNotices(n Node, calls rpc.Caller, nodes func(group uint32) []string) *Notices {
	return &Notices{node: n, calls: calls, nodes: nodes}
}

// Committed schedules a commit notice for a group that this node leads. It does not block.
func (n *Notices) Committed(group uint32) {
	s := &n.shards[group%noticeShards]
	s.mu.Lock()
	if !slices.Contains(s.groups, group) {
		s.groups = append(s.groups, group)
	}
	s.mu.Unlock()
	if !n.armed.Load() && n.armed.CompareAndSwap(false, true) {
		time.AfterFunc(noticeDelay, n.send)
	}
}

func (n *Notices) send() {
	for node, payload := range n.encode(n.take()) {
		buggify.Delay("forward: between reading a commit position and sending its notice")
		n.calls.Notify(node, rpc.Advance, payload)
	}
}

func (n *Notices) take() (groups []uint32) {
	n.armed.Store(false) // first, so that a commit which the loop misses schedules another notice
	for i := range n.shards {
		s := &n.shards[i]
		s.mu.Lock()
		groups = append(groups, s.groups...)
		s.groups = s.groups[:0]
		s.mu.Unlock()
	}
	return groups
}

// encode builds the message for each follower node, with the commit positions of the given groups.
// It omits a group that is replicating another log entry or about to, because Raft sends the commit
// index along with that entry.
func (n *Notices) encode(groups []uint32) map[string][]byte {
	payloads := make(map[string][]byte)
	for _, id := range groups {
		g := n.node.Local(id)
		if g == nil {
			continue
		}
		if p, leads := g.Position(); leads && g.Idle(p) {
			for _, node := range n.nodes(id) {
				payloads[node] = appendPosition(binary.LittleEndian.AppendUint32(payloads[node], id), p)
			}
		}
	}
	return payloads
}

// Hears asks the given peer, for each of the groups, whether the peer is the group's leader or has
// heard from the leader within the given duration.
func Hears(ctx context.Context, calls rpc.Caller, peer string, within time.Duration, groups []uint32) ([]bool, error) {
	payload := binary.LittleEndian.AppendUint32(nil, uint32(within.Milliseconds()))
	for _, id := range groups {
		payload = binary.LittleEndian.AppendUint32(payload, id)
	}
	answer, err := calls.Call(ctx, peer, rpc.Hear, payload)
	if err != nil {
		return nil, err
	}
	if len(answer) != len(groups) {
		return nil, errWire
	}
	heard := make([]bool, len(groups))
	for i, said := range answer {
		heard[i] = said != 0
	}
	return heard, nil
}

// Hear answers rpc.Hear (see Hears). It does not block.
func (s *Server) Hear(payload []byte) ([]byte, error) {
	if len(payload) < 4 || len(payload)%4 != 0 {
		return nil, errWire
	}
	within := time.Duration(binary.LittleEndian.Uint32(payload)) * time.Millisecond
	groups := payload[4:]
	answer := make([]byte, len(groups)/4)
	for i := range answer {
		if g := s.node.Local(binary.LittleEndian.Uint32(groups[4*i:])); g != nil && g.Hears(within) {
			answer[i] = 1
		}
	}
	return answer, nil
}
