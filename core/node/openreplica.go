package node

import (
	"errors"
	"fmt"
	"path"

	"ursula/core/replication/raftgroup"
)

var errVolatile = errors.New("the engine keeps nothing on disk: it has no replicas that come and go")

// OpenReplica opens an empty replica of a group. The group's leader then adds it as a learner, which fills it, and promotes
// it (Promote). On a standalone node the replica is a new group, which the node leads. OpenReplica does nothing if there is a
// replica. It must not run while the node closes.
func (n *Node) OpenReplica(id uint32) error {
	if !n.options.Engine.Durable() {
		return errVolatile
	}
	n.groups.turns[id].Lock()
	defer n.groups.turns[id].Unlock()
	if n.replica(id) != nil {
		return nil
	}
	g := n.newGroup(id)
	var options raftgroup.Options
	if n.options.Cluster == nil {
		options.Bootstrap = n.id.Founders
	}
	if err := g.openLog(&options); err != nil {
		return err
	}
	if err := n.syncFolders(); err != nil { // before it acknowledges anything
		return err
	}
	err := g.open(options)
	if errors.Is(err, raftgroup.ErrGap) && n.lacksBeginning(id) {
		if err = raftgroup.Forget(&options); err == nil {
			err = g.open(options)
		}
	}
	if err != nil {
		return err
	}
	g.attend()
	n.enter(g)
	n.forks.wake(g)
	n.newLeaders.Mark(id)
	return nil
}

// lacksBeginning reports whether a group came of a split, and the replica here that had its first state is gone: the node lost its
// power before that state was on disk, and others have taken its place in the old group. The log alone is good for nothing.
func (n *Node) lacksBeginning(id uint32) bool {
	m := n.slots.shared.Load()
	return int(id) >= n.id.Groups && int(id) < m.Groups() && n.replica(m.At(id).From) == nil
}

// AgreeToVote implements forward.Node. The leader asks before it promotes this node.
func (n *Node) AgreeToVote(id uint32) error {
	g := n.replica(id)
	if g == nil || g.leaving.Load() {
		return fmt.Errorf("the node has no replica of group %d, or drops it", id)
	}
	return errors.Join(g.local.Ready(), g.stored())
}

// folder is the directory of a group's snapshots. The node has a replica of the group if and only if it is there.
func (n *Node) folder(id uint32) string {
	return path.Join(n.options.Dir, groupsDir, fmt.Sprintf("%05d", id))
}

func (n *Node) syncFolders() error {
	if err := n.options.FS.SyncDir(path.Join(n.options.Dir, groupsDir)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}
