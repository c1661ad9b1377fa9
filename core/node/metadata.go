package node

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// ClusterMetadata is a metadata entry of group 0: a value that all nodes of the cluster share.
type ClusterMetadata struct {
	groups   *replica.Set
	proposer *proposer
	cluster  *Cluster
	key      string
}

const (
	// metadataWait is how long a replica waits before it answers that nothing has changed: it may
	// have left the group.
	metadataWait = 2 * time.Second
	// metadataTimeout is the timeout for the answer of another node.
	metadataTimeout = 12 * time.Second
	metadataPause   = 250 * time.Millisecond // pause after a failure
)

// Next waits until the entry has a later version than the given one, on a local replica or on
// another node. Version 0 means no value. It fails only when ctx ends.
func (r ClusterMetadata) Next(ctx context.Context, version uint64) (value []byte, now uint64, err error) {
	for asked, failed := 0, 0; ; asked++ {
		if r.here() {
			value, now, err = r.NextHere(ctx, version)
		} else {
			value, now, err = r.nextRemote(ctx, version, asked, failed)
		}
		if err == nil && now > version {
			return value, now, nil
		}
		if err != nil {
			failed++
			_ = backoff.Sleep(ctx, metadataPause)
		}
		if ctx.Err() != nil {
			return nil, version, context.Cause(ctx)
		}
	}
}

// here reports whether the local replica receives changes. One that was removed while the node was
// down has no leader.
func (r ClusterMetadata) here() bool {
	g := r.groups.At(replica.MetadataGroup)
	if g.Remote != nil {
		return false
	}
	leader, _ := g.Raft.Leader()
	return leader != ""
}

// nextRemote asks the nodes in turn, because any of them may be cut off. If all known replicas have
// failed, the group may have moved, so it asks all members.
func (r ClusterMetadata) nextRemote(ctx context.Context, version uint64, asked, failed int) (value []byte, now uint64, err error) {
	others := r.groups.Others(replica.MetadataGroup)
	if failed >= len(others) {
		others = r.cluster.Peers()
	}
	if len(others) == 0 {
		return nil, version, group.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	return r.cluster.Metadata(ctx, others[asked%len(others)], r.key, version)
}

// NextHere answers another node's Next from the local replica. If nothing changes for some seconds,
// it returns the current version.
func (r ClusterMetadata) NextHere(ctx context.Context, version uint64) (value []byte, now uint64, err error) {
	g := r.groups.At(replica.MetadataGroup)
	if g.Remote != nil {
		return nil, version, group.ErrNoLeader
	}
	waiting, cancel := context.WithTimeout(ctx, metadataWait)
	defer cancel()
	for {
		value, now, changed := g.Raft.Replica().WatchMetadata(r.key)
		if now > version || waiting.Err() != nil {
			return value, now, nil
		}
		select {
		case <-changed:
		case <-waiting.Done():
		case <-g.Raft.Closed():
			return nil, version, group.ErrShutdown
		}
	}
}

// Update reads the value linearizably and replaces it by what change returns, and starts over if
// another node was faster. change gets nil if there is no value, and returns nil to leave the value
// as it is.
func (r ClusterMetadata) Update(ctx context.Context, change func(value []byte) ([]byte, error)) error {
	for {
		err := r.update(ctx, change)
		if !errors.Is(err, stream.ErrMetadataConflict) {
			return err
		}
	}
}

func (r ClusterMetadata) update(ctx context.Context, change func(value []byte) ([]byte, error)) error {
	before, err := r.groups.Entry(ctx, replica.MetadataGroup, "", r.key)
	if err != nil {
		return err
	}
	after, err := change(before.Value)
	if err != nil || after == nil {
		return err
	}
	return replica.Unavailable(r.proposer.Do(ctx, replica.MetadataGroup, &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: r.key, Version: before.Version}},
		Sets:   []stream.MetadataSet{{Key: r.key, Value: after}},
	}}))
}
