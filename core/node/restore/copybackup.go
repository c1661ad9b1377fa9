package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// CopyBackup copies a named backup to another bucket, from which it can be restored, and returns
// how many bytes that took. Backups of the same store share their objects there, too. The
// backup is there once it is complete; after an error the copy can be repeated.
func CopyBackup(ctx context.Context, from, to objstore.Conditional, name string) (copied int64, err error) {
	s := &source{bucket: from}
	if err := s.open(ctx, name); err != nil {
		return 0, err
	}
	if err := s.claimCopy(ctx, to); err != nil {
		return 0, err
	}
	groups, err := s.groups(ctx)
	if err != nil {
		return 0, err
	}
	keys := dataOf(groups)
	for _, part := range s.parts {
		keys = append(keys, part.Root.Keys()...)
	}
	slices.Sort(keys) // a table may lie behind bytes of streams
	if copied, err = copyObjects(ctx, from, to, slices.Compact(keys), true); err != nil {
		return copied, err
	}
	for _, part := range s.parts {
		if err := manifest.WriteBackup(ctx, to, s.backup, part); err != nil {
			return copied, err
		}
	}
	return copied, nil
}

// claimCopy makes a bucket one for copies of this store's backups, or checks that it is. No
// cluster may use it: that one would have other objects under the same keys.
func (s *source) claimCopy(ctx context.Context, to objstore.Conditional) error {
	id, err := manifest.ReadIdentity(ctx, to)
	if errors.Is(err, objstore.ErrNotFound) {
		return manifest.Claim(ctx, to, s.id)
	}
	if err != nil {
		return err
	}
	switch _, err := manifest.ReadRoot(ctx, to, 0); {
	case id.Store != s.id.Store:
		return fmt.Errorf("%w, %s: choose another prefix for the copy", manifest.ErrForeign, id.Store)
	case err == nil:
		return fmt.Errorf("%w: a cluster uses it: choose another prefix for the copy", manifest.ErrForeign)
	case !errors.Is(err, objstore.ErrNotFound):
		return err
	}
	return nil
}
