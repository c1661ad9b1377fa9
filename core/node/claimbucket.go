package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// identityKey is the metadata entry that says whose bucket the cold objects are in.
const identityKey = "cold/identity"

// storeIdentity returns the identity that all nodes of this store share. The first one that
// asks makes it.
func (n *Node) storeIdentity(ctx context.Context) (id manifest.Identity, err error) {
	first := manifest.Identity{Store: rand.Text(), Epoch: 1, Groups: n.id.Groups, Slots: int(slot.Count(uint32(n.id.Groups)))}
	err = n.ClusterMetadata(identityKey).Update(ctx, func(value []byte) ([]byte, error) {
		if value != nil {
			return nil, json.Unmarshal(value, &id)
		}
		id = first
		return StoreIdentity(first).Value, nil
	})
	if err == nil {
		n.directory.store.Store(&id)
	}
	return id, err
}

// LearnIdentity is for members without a manifest. Their cluster has an identity all the same, by
// which edges recognize a cluster that was recovered from it.
func (n *Node) LearnIdentity(ctx context.Context) {
	for {
		if _, err := n.storeIdentity(ctx); err == nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// Store returns the identity of the cluster's store. It is zero until the node has read it from group 0.
func (d *Directory) Store() manifest.Identity {
	if id := d.store.Load(); id != nil {
		return *id
	}
	return manifest.Identity{}
}

// StoreIdentity is the metadata entry of group 0 that makes a node a part of a store.
func StoreIdentity(id manifest.Identity) stream.MetadataSet {
	value, err := json.Marshal(id)
	if err != nil {
		panic("node: identity cannot be encoded: " + err.Error()) // it has strings and numbers only
	}
	return stream.MetadataSet{Key: identityKey, Value: value}
}
