package node

import (
	"context"
	"errors"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// metadataGroup has the metadata entries of the cluster. Not every node has a replica of it.
const metadataGroup = 0

// ClusterMetadata is a value that all members of the cluster share.
type ClusterMetadata struct {
	node *Node
	key  string
}

// ClusterMetadata returns the value with this key. Only a member of a cluster has any.
func (n *Node) ClusterMetadata(key string) ClusterMetadata {
	return ClusterMetadata{n, key}
}

// Pauses of nodes that wait for a change of a value.
const (
	metadataWait    = 2 * time.Second        // until a replica answers that nothing has changed: it may have left the group
	metadataTimeout = 12 * time.Second       // for the answer of another node: earlier versions wait for 10 s
	metadataPause   = 250 * time.Millisecond // after a failure
)

// Next returns the value as a replica of its group has it, here or on another node, once its version is later than
// the given one. Version 0 stands for no value. Versions only rise, so a replica that has an earlier one is behind.
func (r ClusterMetadata) Next(ctx context.Context, version uint64) (value []byte, now uint64, err error) {
	for asked, failed := 0, 0; ; asked++ {
		if r.here() {
			value, now, err = r.node.NextMetadata(ctx, r.key, version)
		} else {
			value, now, err = r.nextElsewhere(ctx, version, asked, failed)
		}
		if err == nil && now > version {
			return value, now, nil
		}
		if err != nil {
			failed++
			select {
			case <-time.After(metadataPause):
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return nil, version, context.Cause(ctx)
		}
	}
}

// here reports whether this node's replica hears of changes. One that left the group while the node was away follows nobody.
func (r ClusterMetadata) here() bool {
	g := r.node.at(metadataGroup)
	if g.remote != nil {
		return false
	}
	leader, _ := g.local.Leader()
	return leader != ""
}

// nextElsewhere asks one node after the other: any may be cut off, and not know of a change. If all have failed that this
// node knows to have the group, others may have it by now.
func (r ClusterMetadata) nextElsewhere(ctx context.Context, version uint64, asked, failed int) (value []byte, now uint64, err error) {
	others := r.node.others(metadataGroup)
	if failed >= len(others) {
		others = r.node.options.Cluster.Peers()
	}
	if len(others) == 0 {
		return nil, version, group.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	return r.node.options.Cluster.Metadata(ctx, others[asked%len(others)], r.key, version)
}

// NextMetadata is ClusterMetadata.Next for other nodes, by this node's replica. If nothing changes for some
// seconds, it returns the version that it has.
func (n *Node) NextMetadata(ctx context.Context, key string, version uint64) (value []byte, now uint64, err error) {
	g := n.at(metadataGroup)
	if g.remote != nil {
		return nil, version, group.ErrNoLeader
	}
	waiting, cancel := context.WithTimeout(ctx, metadataWait)
	defer cancel()
	for {
		applied := g.local.Applied() // before the value: what is applied later ends the wait
		g.engine.Replica().View(func(m *stream.Machine) { value, now = m.Metadata(key) })
		if now > version || waiting.Err() != nil {
			return value, now, nil
		}
		if err := g.local.WaitApplied(waiting, applied+1); err != nil && waiting.Err() == nil {
			return nil, version, err
		}
	}
}

// Update reads the value, linearizably, and replaces it by what change returns, again when
// another node was faster. change is given nil when there is no value; nil from it leaves
// the value as it is.
func (r ClusterMetadata) Update(ctx context.Context, change func(value []byte) ([]byte, error)) error {
	for {
		err := r.update(ctx, change)
		if !errors.Is(err, stream.ErrMetadataConflict) {
			return err
		}
	}
}

func (r ClusterMetadata) update(ctx context.Context, change func(value []byte) ([]byte, error)) error {
	before, err := r.node.metadataEntry(ctx, metadataGroup, "", r.key)
	if err != nil {
		return err
	}
	after, err := change(before.Value)
	if err != nil || after == nil {
		return err
	}
	return unavailable(r.node.at(metadataGroup).carryOut(ctx, &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: r.key, Version: before.Version}},
		Sets:   []stream.MetadataSet{{Key: r.key, Value: after}},
	}}))
}
