package forward

import (
	"encoding/binary"
	"sync"
	"time"
)

// Notices tells followers what is committed when no further entry does. Raft tells them only after its
// commit timeout, which is long because idle groups should cost little, and live readers on followers
// would wait for it.
type Notices struct {
	node  Node
	calls Caller
	nodes func(group uint32) []string

	mu     sync.Mutex
	groups map[uint32]struct{} // that committed since the last notice
	armed  bool
}

// noticeDelay lets commits of many groups share a message, and lets the next
// entry make the notice unnecessary.
const noticeDelay = 2 * time.Millisecond

// NewNotices returns notices to the nodes that have a replica of a group, as nodes names the others.
func NewNotices(n Node, calls Caller, nodes func(group uint32) []string) *Notices {
	return &Notices{node: n, calls: calls, nodes: nodes, groups: make(map[uint32]struct{})}
}

// Committed notes that an entry of a group that this node leads is committed. It does not wait.
func (n *Notices) Committed(group uint32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups[group] = struct{}{}
	if !n.armed {
		n.armed = true
		time.AfterFunc(noticeDelay, n.send)
	}
}

func (n *Notices) send() {
	for node, payload := range n.encode(n.take()) {
		n.calls.Tell(node, MethodAdvance, payload)
	}
}

func (n *Notices) take() map[uint32]struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	groups := n.groups
	n.groups = make(map[uint32]struct{}, len(groups))
	n.armed = false
	return groups
}

// encode returns what each node is told. It leaves out groups whose next entry is on its way, because that entry carries the commit index.
func (n *Notices) encode(groups map[uint32]struct{}) map[string][]byte {
	payloads := make(map[string][]byte)
	for id := range groups {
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
