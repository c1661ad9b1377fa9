package manifest

import (
	"context"
	"errors"
	"strings"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// IsStoreKey reports whether a key has the exact form of a store's identity, heartbeat, root, cold object or
// backup part. Code that deletes or moves a whole store must use it, because the same prefix may also hold
// other stores and unrelated files.
func IsStoreKey(key string) bool {
	_, root := ParseRootKey(key)
	_, cold := coldobject.ParseAnyKey(key)
	return root || cold || key == identityKey || key == heartbeatKey || IsBackupKey(key)
}

// IsBackupKey reports whether a key is that of a group's part in a named backup.
func IsBackupKey(key string) bool {
	names := strings.Split(key, "/")
	if len(names) != 4 {
		return false
	}
	group, ok := ParseRootKey(strings.TrimSuffix(names[3], ".json") + "/root.json")
	return ok && BackupID{names[1], names[2]}.key(group) == key
}

// ErrOverlap means that the keys of two stores cannot be told apart.
var ErrOverlap = errors.New("one store is in the directory private/ of another, so their objects cannot be told apart")

// CheckOverlap returns ErrOverlap if there is another store directly below private/. Its cold objects have the
// same keys as this store's metadata objects, so IsStoreKey accepts them.
func CheckOverlap(ctx context.Context, b objstore.Store) error {
	for _, err := range b.List(ctx, coldobject.PrivatePrefix+identityKey) {
		if err != nil {
			return err
		}
		return ErrOverlap
	}
	return nil
}
