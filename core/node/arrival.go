package node

import (
	"fmt"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// BeginHere implements forward.Node.
func (n *Node) BeginHere(id uint32, c *stream.Command, reply group.Reply) error {
	g := n.replica(id)
	if g == nil {
		return group.ErrNoLeader
	}
	if !n.cold.Gate.IsOpen() || g.upgrades(c) || n.settings.lack(c) || g.applySettings(c) != nil {
		return forward.ErrWaits
	}
	a := &arrival{Reply: reply, node: n, nodeGroup: g, command: c, op: c.Op, size: int64(len(c.Data))}
	if err := n.reserveHot(a.size); err != nil {
		return fmt.Errorf("%w: %w", group.ErrOverloaded, err)
	}
	a.nodeGroup.load.bytes.Add(a.size + entryOverhead)
	n.stamp(c)
	err := a.nodeGroup.local.Begin(c, a)
	if err != nil {
		a.leave()
	}
	return err
}

// arrival is a command of another node that is charged to this one's memory and
// journal until its outcome is known.
type arrival struct {
	group.Reply
	node      *Node
	nodeGroup *nodeGroup
	command   *stream.Command
	op        stream.Op
	size      int64
}

func (a *arrival) leave() {
	a.nodeGroup.load.bytes.Add(-a.size - entryOverhead)
	a.node.arriving.Add(-a.size)
	a.node.stamped(a.op)
}

// Outcome implements group.Reply.
func (a *arrival) Outcome(r stream.Result, err error) {
	a.leave()
	a.node.proposed(a.command, r, err)
	a.nodeGroup.noteChange(a.command, &r, err)
	r.Err = a.node.nameLimit(a.command, r.Err)
	a.Reply.Outcome(r, err)
}
