package manifest

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/objstore"
)

const (
	identityKey      = "identity.json"
	maxIdentityBytes = 16 << 10
)

// Identity says whose bucket this is. All fields are set once, except that a restore
// counts the epoch up.
type Identity struct {
	Store  string `json:"store"` // random: tells the store from any other
	Epoch  uint64 `json:"epoch"` // 1 for a new store
	Groups int    `json:"groups"`
	Slots  int    `json:"slots"`

	// Incarnation is the floor of the incarnations that this epoch issues; 0 before the first restore.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Parent is the store that this one was restored or recovered from, if any.
	Parent string `json:"parent,omitempty"`
}

// Claim makes the bucket the store's own, or checks that it is. The error wraps ErrForeign, ErrFenced when the store was restored since, or an error of
// the bucket; after the latter the claim can be repeated.
func Claim(ctx context.Context, b objstore.Conditional, want Identity) error {
	data, err := seal(want)
	if err != nil {
		return err
	}
	_, unclear := b.Create(ctx, identityKey, data)
	present, err := ReadIdentity(ctx, b)
	if err != nil {
		return fmt.Errorf("claim the bucket: %w", errors.Join(err, unclear))
	}
	return present.admits(want)
}

// ReadIdentity returns the identity of a bucket. The error wraps objstore.ErrNotFound when no
// store has claimed it.
func ReadIdentity(ctx context.Context, b objstore.Conditional) (Identity, error) {
	id, _, err := readIdentity(ctx, b)
	return id, err
}

func readIdentity(ctx context.Context, b objstore.Conditional) (id Identity, _ objstore.Version, err error) {
	data, version, err := b.Read(ctx, identityKey, maxIdentityBytes)
	if err != nil {
		return id, "", err
	}
	return id, version, open(identityKey, data, &id)
}

func (id Identity) admits(want Identity) error {
	switch {
	case id.Store == want.Store && id.Epoch == want.Epoch && id.Groups == want.Groups && id.Slots == want.Slots: // earlier releases drop the rest
		return nil
	case id.Store != want.Store:
		return fmt.Errorf("%w: %s names store %s, and this is %s: choose another bucket or prefix for --cold",
			ErrForeign, identityKey, id.Store, want.Store)
	case id.Epoch > want.Epoch:
		return fencedByRestore(identityKey, id.Epoch, want.Epoch)
	case id.Epoch < want.Epoch:
		return fmt.Errorf("%w: %s has epoch %d, and this data directory is of epoch %d: the bucket is a copy from "+
			"before a restore; choose the bucket that the store used last", ErrForeign, identityKey, id.Epoch, want.Epoch)
	}
	return fmt.Errorf("%w: %s has %d groups and %d slots, and this store has %d and %d: choose another bucket "+
		"or prefix for --cold", ErrForeign, identityKey, id.Groups, id.Slots, want.Groups, want.Slots)
}

func fencedByRestore(key string, has, want uint64) error {
	return fmt.Errorf("%w: %s has epoch %d, and this data directory is of epoch %d: another cluster was restored "+
		"or recovered from the object store", ErrFenced, key, has, want)
}
