package node

import (
	"context"
	"encoding/json"

	"ursula/core/cold/manifest"
)

// ReadStoreIdentity returns the identity with which a node's cluster claims object stores. It is
// zero if the cluster has never claimed one.
func ReadStoreIdentity(ctx context.Context, n *Node) (id manifest.Identity, err error) {
	err = n.ClusterMetadata(identityKey).Update(ctx, func(value []byte) ([]byte, error) {
		if value == nil {
			return nil, nil
		}
		return nil, json.Unmarshal(value, &id)
	})
	return id, err
}
