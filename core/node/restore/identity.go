package restore

import (
	"context"
	"errors"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/stream"
)

// identityKey is the key of a store's identity.
const identityKey = "identity.json"

// identifyByState finds the identity of a store whose identity.json is missing or damaged in the checkpoint of
// group 0, and reports whether it is there.
func (s *source) identifyByState(ctx context.Context) (found bool, err error) {
	root, err := manifest.ReadRoot(ctx, s.bucket, 0)
	var metadata []byte
	if err == nil {
		metadata, err = cold.ReadMetadata(ctx, s.bucket, root)
	}
	if isDamage(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	state, err := stream.NewRebuild(root.State, metadata)
	if err != nil {
		return false, err
	}
	id, ok := node.StoreOf(state.Machine(nil))
	if found = ok && id.Store == root.Store; found {
		s.id, s.id.Epoch = id, max(id.Epoch, root.Epoch)
	}
	return found, nil
}

// repairIdentity writes the identity that identifyByState found, so that it can be succeeded.
func (s *source) repairIdentity(ctx context.Context) error {
	if _, err := manifest.ReadIdentity(ctx, s.bucket); !isDamage(err) {
		return err
	} else if errors.Is(err, manifest.ErrDamaged) {
		if err := setAside(ctx, s.bucket, identityKey); err != nil {
			return err
		}
	}
	return manifest.Claim(ctx, s.bucket, s.id)
}
