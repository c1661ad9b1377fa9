package deletion

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// ErrPurpose means that an explicit operation was asked for an object that it is not meant to
// delete. The object stays.
var ErrPurpose = errors.New("refused to delete")

func wrongPurpose(key, reason string) error { return fmt.Errorf("%w %s: %s", ErrPurpose, key, reason) }

// BackupPart deletes a group's part of a backup, but none of its objects. A missing part is not an
// error.
func BackupPart(ctx context.Context, store objstore.Store, id manifest.BackupID, group uint32) error {
	key := manifest.BackupKey(id, group)
	if !manifest.IsBackupKey(key) {
		return wrongPurpose(key, "it is not a part of a backup")
	}
	return store.Delete(ctx, key)
}

// LocalCopy deletes a member's copy of a cold object that its group has forgotten. If the member's
// directory has a manifest, dir must be the view that keeps what its roots and backups may need.
func LocalCopy(ctx context.Context, dir objstore.Store, state interface{ Forgotten(key string) bool }, key string) error {
	if _, ok := coldobject.ParseKey(key); !ok || !state.Forgotten(key) {
		return wrongPurpose(key, "it is not a cold object that its group has forgotten")
	}
	return dir.Delete(ctx, key)
}

// ContinuedRoot deletes a group's root from a directory whose manifest has ended, provided that the
// group's lineage includes the root. A missing root is not an error.
func ContinuedRoot(ctx context.Context, dir objstore.Conditional, group uint32, lineage manifest.Lineage) error {
	root, err := manifest.ReadRoot(ctx, dir, group)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	key := manifest.RootKey(group)
	if err := lineage.CheckRoot(root); err != nil {
		return wrongPurpose(key, err.Error())
	}
	return dir.Delete(ctx, key)
}

// DamagedKey returns the key under which a damaged document is set aside.
func DamagedKey(key string) string { return strings.TrimSuffix(key, ".json") + "-damaged.json" }

// DamagedDocument deletes a root or the identity after it has been copied to its DamagedKey.
func DamagedDocument(ctx context.Context, store objstore.Store, key string) error {
	if _, root := manifest.ParseRootKey(key); !root && key != manifest.IdentityKey {
		return wrongPurpose(key, "it is neither a root nor the identity")
	}
	return deleteOriginal(ctx, store, key, DamagedKey(key))
}

const (
	// RetiredPrefix has one complete store for each cluster that was retired.
	RetiredPrefix = "retired/"
	// RetiringKey exists while the originals are deleted, and names the prefix of their copies.
	RetiringKey = "retiring.json"
)

// Retired deletes an object of a retired cluster after it has been copied to the directory to,
// below RetiredPrefix.
func Retired(ctx context.Context, store objstore.Store, key, to string) error {
	if !manifest.IsStoreKey(key) || !strings.HasPrefix(to, RetiredPrefix) {
		return wrongPurpose(key, "it is not an object of a retired cluster")
	}
	return deleteOriginal(ctx, store, key, to+"/"+key)
}

// RetiringMark deletes RetiringKey, which ends a retirement.
func RetiringMark(ctx context.Context, store objstore.Store) error {
	return store.Delete(ctx, RetiringKey)
}

// deleteOriginal deletes an object if its copy exists. A missing original is not an error.
func deleteOriginal(ctx context.Context, store objstore.Store, key, copyKey string) error {
	_, err := store.Stat(ctx, copyKey)
	if err == nil {
		return store.Delete(ctx, key)
	} else if !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	_, err = store.Stat(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return wrongPurpose(key, "its copy "+copyKey+" is missing")
}

// ErrSameStore means that two stores are one, under two names.
var ErrSameStore = errors.New("the former store is the present one")

// probePrefix is the key prefix of the objects that CheckDistinct writes.
const probePrefix = "probe/"

func newProbe() string { return probePrefix + rand.Text() + ".probe" }

// IsProbe reports whether a key belongs to a probe of CheckDistinct, which an interrupted call may
// leave behind.
func IsProbe(key string) bool {
	name, ok := strings.CutPrefix(key, probePrefix)
	return ok && strings.TrimLeft(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ".probe" && len(name) >= 26+len(".probe")
}

// Probe deletes an object that CheckDistinct has written.
func Probe(ctx context.Context, store objstore.Store, key string) error {
	if !IsProbe(key) {
		return wrongPurpose(key, "it is not a probe")
	}
	return store.Delete(ctx, key)
}

// CheckDistinct returns ErrSameStore if a probe that is put into one store appears in the other. A
// directory or an S3 bucket can have several names.
func CheckDistinct(ctx context.Context, one, other objstore.Store) error {
	probe := newProbe()
	if err := one.Put(ctx, probe); err != nil { // it may be full, or allow only reads
		probe = newProbe() // the failed put may still take effect
		if again := other.Put(ctx, probe); again != nil {
			return errors.Join(err, again)
		}
		one, other = other, one
	}
	_, err := other.Stat(ctx, probe)
	if left := Probe(ctx, one, probe); left != nil {
		return left
	}
	switch {
	case err == nil:
		return ErrSameStore
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	}
	return err
}

// FormerStore is a store that an operator has asked to purge, and that is known not to be the
// current one.
type FormerStore struct{ store objstore.Store }

// BeginPurge returns ErrSameStore if former is the current store under another name.
func BeginPurge(ctx context.Context, former, current objstore.Store) (*FormerStore, error) {
	if err := CheckDistinct(ctx, former, current); err != nil {
		return nil, err
	}
	return &FormerStore{former}, nil
}

// Purge deletes one of the store's own objects. Its prefix may also hold other stores and unrelated
// files.
func (f *FormerStore) Purge(ctx context.Context, key string) error {
	if !manifest.IsStoreKey(key) && !IsProbe(key) {
		return wrongPurpose(key, "it is not an object of the former store")
	}
	return f.store.Delete(ctx, key)
}

// Tombstones remembers the deletions during a migration, so that one can be repeated if a copy has
// overtaken it. It holds one key for each. The zero value is empty, and the methods may be called
// concurrently.
type Tombstones struct{ keys sync.Map }

// Delete records a deletion. Like the Delete of a store, it may be called only to pass on a
// deletion.
func (t *Tombstones) Delete(key string) { t.keys.Store(key, nil) }

// Has reports whether an object was deleted.
func (t *Tombstones) Has(key string) bool {
	_, ok := t.keys.Load(key)
	return ok
}

// Repeat deletes an object again.
func (t *Tombstones) Repeat(ctx context.Context, store objstore.Store, key string) error {
	if !t.Has(key) {
		return wrongPurpose(key, "it was not deleted before")
	}
	return store.Delete(ctx, key)
}
