package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"

	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
)

// initial returns the groups of which the node has a replica from its start: those that have a folder. Before a data
// directory has been in use, they are also those that the node founds, or is to have when it joins.
func (n *Node) initial() (groups []uint32, err error) {
	found, err := n.folders()
	if err != nil {
		return nil, err
	}
	for id := range uint32(n.id.Groups) {
		if slices.Contains(found, path.Base(n.folder(id))) || !n.inUse() && n.begins(id) {
			groups = append(groups, id)
		}
	}
	made, err := n.splitOff(found)
	return append(groups, made...), err
}

// splitOff returns the groups among folders that came of splits. One without a snapshot is not opened: the old group has its
// first state, or its leader sends it.
func (n *Node) splitOff(folders []string) (groups []uint32, err error) {
	for _, name := range folders {
		id, err := strconv.ParseUint(name, 10, 32)
		if err != nil || int(id) < n.id.Groups || id >= stream.MaxGroups {
			continue
		}
		names, err := n.options.FS.List(n.folder(uint32(id)))
		if err != nil {
			return nil, fmt.Errorf("data directory: %w", err)
		}
		if slices.ContainsFunc(names, raftsnap.IsSnapshot) {
			groups = append(groups, uint32(id))
		}
	}
	return groups, nil
}

// inUse reports whether the directory says of which groups there are replicas.
func (n *Node) inUse() bool {
	return n.options.Cluster != nil && n.options.Engine.Durable() && n.id.Begun
}

func (n *Node) begins(id uint32) bool {
	c := n.options.Cluster
	if c == nil {
		return true
	}
	voters := c.Founders(id)
	if len(voters) == 0 {
		voters = c.Replicas(id)
	}
	return slices.Contains(voters, n.id.NodeID)
}

// founders names the first voters of a group that this node founds now.
func (n *Node) founders(id uint32) []string {
	c := n.options.Cluster
	switch {
	case c == nil:
		return n.id.Founders
	case n.inUse():
		return nil
	}
	return c.Founders(id)
}

func (n *Node) folders() ([]string, error) {
	if !n.options.Engine.Durable() {
		return nil, nil
	}
	names, err := n.options.FS.List(path.Join(n.options.Dir, groupsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return names, nil
}
