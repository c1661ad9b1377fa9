package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// verifyObjects checks the checksums of all objects in a directory without a manifest. It returns
// noIdentity, the error that led here, for a directory without objects, and for one with a manifest
// that has lost its identity.
func verifyObjects(ctx context.Context, b objstore.Store, noIdentity error) (*Findings, error) {
	var keys []string
	for object, err := range b.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		_, isRoot := manifest.ParseRootKey(object.Key)
		if _, _, isPart := manifest.ParseBackupKey(object.Key); isRoot || isPart {
			return nil, fmt.Errorf("%s is missing, although the store has %s: %w", manifest.IdentityKey, object.Key, objstore.ErrNotFound)
		}
		if _, ok := coldobject.ParseKey(object.Key); ok {
			keys = append(keys, object.Key)
		}
	}
	if len(keys) == 0 {
		return nil, noIdentity
	}
	found, failures := &Findings{OnlyObjects: true}, make([]error, len(keys))
	sizes := make([]int, len(keys))
	err := eachObject(ctx, keys, func(ctx context.Context, t *transfer) error {
		content, err := t.read(ctx, b)
		if err != nil && !manifest.IsLost(err) {
			return err
		}
		i, _ := slices.BinarySearch(keys, t.key)
		sizes[i], failures[i] = len(content), err
		return nil
	})
	for i, failure := range failures {
		if failure == nil {
			found.Objects, found.Bytes = found.Objects+1, found.Bytes+int64(sizes[i])
		} else if !errors.Is(failure, objstore.ErrNotFound) {
			// A missing object is ignored, because its node may have deleted it meanwhile.
			found.Damage = append(found.Damage, failure)
		}
	}
	return found, err
}
