// Package manifest reads and writes a cluster's metadata in the object store: the store's owner,
// and the location of each group's stream entries. Restores use it, and so do readers that access
// the store without a node. docs/internals/formats/manifest.md has the formats.
//
// StoreIdentity says which cluster owns the store. Each group has a root, which describes a
// checkpoint: the group's state at one log index. The root references tables, which are stored in
// cold objects. The first table has the entry of every stream. Each later table has the changes
// since the one before, with tombstones for deleted streams. A stream's newest entry wins.
//
// Invariants:
//   - A root is never replaced by one of a lower epoch (which a restore raises) or Raft term.
//   - Within an epoch, a root is never replaced by one with an earlier checkpoint or a diverged
//     Lineage.
//   - A fenced Writer never writes again.
//   - All data that the package returns has passed its checksum.
//
// The package does not interpret stream entries or a group's state. It does not decide when a
// checkpoint is due, or which objects may be deleted.
package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// Errors that callers distinguish with errors.Is.
var (
	// ErrForeign says that an object store belongs to another cluster.
	ErrForeign = errors.New("the S3 bucket or directory belongs to another store")
	// ErrFenced means that this node may no longer write a document of the manifest. A leader of a
	// later term has written it, or a restored cluster has taken over the store.
	ErrFenced = errors.New("a later leader has taken over the manifest")
	// ErrBehind means that a root or the heartbeat reflects commands that this node has not
	// applied. Either the node's state is older than the state recorded in the object store, or the
	// two have diverged.
	ErrBehind = errors.New("the object store is ahead of this node")
	// ErrDamaged says that a document or table does not hold what was written.
	ErrDamaged = errors.New("the manifest is damaged")
	// ErrNoBackup says that no complete backup has the given name.
	ErrNoBackup = errors.New("there is no such backup")
	// ErrBackupExists means that a backup with the given name already exists.
	ErrBackupExists = errors.New("there is a backup of this name")
	// ErrBackupName says that a backup name is invalid.
	ErrBackupName = errors.New("a backup's name has up to 64 letters, digits, - and _")
	// ErrNone means that an operation needs a manifest, but the configured kind of object store has
	// none.
	ErrNone = errors.New("this needs a server with --cold s3://BUCKET/PREFIX, or --cold dir:PATH on a standalone node: " +
		"the default store has no manifest. To back up a server without --cold, copy its data directory (docs/operate/backup.md)")
	// ErrNoEntry says that a group's tables have no stream of this name.
	ErrNoEntry = errors.New("no such stream in the manifest")
	// ErrMoved says that a group did not own a stream's slot when its root was written.
	ErrMoved = errors.New("another group has the slot")
)

// IsStoreKey reports whether a key has the exact form of a store's identity, heartbeat, root, cold
// object or backup part. Code that deletes or moves a whole store must use it, because the same
// prefix may also hold other stores and unrelated files.
func IsStoreKey(key string) bool {
	_, root := ParseRootKey(key)
	_, cold := coldobject.ParseAnyKey(key)
	return root || cold || key == IdentityKey || key == HeartbeatKey || IsBackupKey(key)
}

// FirstKeys returns the keys of the documents that a cluster writes when it begins to use a store:
// the identity, the heartbeat, and the roots of the initial groups.
func (id StoreIdentity) FirstKeys() []string {
	keys := []string{IdentityKey, HeartbeatKey}
	for group := range uint32(id.Groups) {
		keys = append(keys, RootKey(group))
	}
	return keys
}

// IsBackupKey reports whether a key is that of a group's part in a named backup.
func IsBackupKey(key string) bool {
	_, _, ok := ParseBackupKey(key)
	return ok
}

// ParseBackupKey parses the object key of a backup part, and returns which backup and which group
// the part belongs to. ok is false for any other key.
func ParseBackupKey(key string) (id BackupID, group uint32, ok bool) {
	names := strings.Split(key, "/")
	if len(names) != 4 {
		return id, 0, false
	}
	id = BackupID{names[1], names[2]}
	group, ok = ParseRootKey(strings.TrimSuffix(names[3], ".json") + "/root.json")
	return id, group, ok && id.key(group) == key
}

// ErrOverlap means that the keys of two stores cannot be told apart.
var ErrOverlap = errors.New("one store is in the directory private/ of another, so their objects cannot be told apart")

// CheckOverlap returns ErrOverlap if a second store was created in this store's subdirectory
// private/.
//
// This store keeps its metadata entries in objects such as private/g00001/000000000000002a.cold. A
// second store in private/ would give its ordinary cold objects keys of exactly that form.
// IsStoreKey could not tell which store such a key belongs to.
func CheckOverlap(ctx context.Context, b objstore.Store) error {
	for _, err := range b.List(ctx, coldobject.PrivatePrefix+IdentityKey) {
		if err != nil {
			return err
		}
		return ErrOverlap
	}
	return nil
}

// Versions of the manifest's format. A table records no version: it has that of the root that
// references it.
const (
	Version = 1
	// VersionOfSplits is the version of documents that record a group's slots. The higher version
	// makes releases that do not support splits reject these documents. Those releases would not
	// find the streams that a split has moved.
	VersionOfSplits = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// document is the JSON envelope of all manifest documents. The checksum covers the raw bytes of
// Content.
type document struct {
	Version  int             `json:"version"`
	Checksum uint32          `json:"checksum"`
	Content  json.RawMessage `json:"content"`
}

func seal(content any) ([]byte, error) {
	encoded, err := json.Marshal(content)
	if err != nil {
		return nil, err
	}
	version := Version
	if d, ok := content.(interface{ hasShare() bool }); ok && d.hasShare() {
		version = VersionOfSplits
	}
	return json.Marshal(document{Version: version, Checksum: crc32.Checksum(encoded, castagnoli), Content: encoded})
}

// open verifies and decodes the document stored under key. Errors wrap ErrDamaged or
// formats.ErrNewer.
func open(key string, data []byte, content any) error {
	var d document
	err := json.Unmarshal(data, &d) // it sets the version even if other fields have other types
	if err := formats.Check(key, d.Version, VersionOfSplits); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
	}
	if d.Version < Version { // versions start at 1, so this is damage rather than a newer format
		return fmt.Errorf("%w: %s: it has no version", ErrDamaged, key)
	}
	if d.Checksum != crc32.Checksum(d.Content, castagnoli) {
		return fmt.Errorf("%w: %s: its checksum does not match", ErrDamaged, key)
	}
	if err := json.Unmarshal(d.Content, content); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
	}
	return nil
}

// load decodes the document that fetch returns. It reports damage or a newer version, which no
// checksum covers, only after objstore.Confirm has confirmed it.
func load(key string, content any, fetch func() ([]byte, error)) error {
	return objstore.Confirm(key, func() ([]byte, bool, error) {
		data, err := fetch()
		if err != nil {
			return nil, false, err
		}
		err = open(key, data, content)
		return data, err != nil, err
	})
}

// readDocument loads a document of at most limit bytes. It also returns the version of a damaged
// one.
func readDocument(ctx context.Context, b objstore.Conditional, key string, limit int64, content any) (version objstore.Version, err error) {
	err = load(key, content, func() (data []byte, err error) {
		data, version, err = b.Read(ctx, key, limit)
		return data, err
	})
	return version, err
}

// maxConflicts limits the attempts of a conditional write. Few attempts are needed, because a
// former leader can cause at most one conflict. At its next write, that leader learns that it is
// fenced, and stops writing.
const maxConflicts = 8

// replacement is a conditional write of a document, with retries.
type replacement struct {
	// nonce is a random value stored in the document. It identifies this write if the response is
	// lost.
	nonce  string
	encode func() ([]byte, error) // encodes the document for each attempt
	put    func(data []byte) error
	// reload returns the stored document's nonce. An error ends the attempts.
	reload func() (nonce string, err error)
}

// run writes the document, and retries after conflicts. After an error, the write may or may not
// have taken effect.
func (r *replacement) run() error {
	var putErr error
	for range maxConflicts {
		data, err := r.encode()
		if err != nil {
			return err
		}
		if putErr = r.put(data); putErr == nil {
			return nil
		}
		present, err := r.reload()
		if err != nil {
			return fmt.Errorf("%w (after: %v)", err, putErr)
		}
		if present == r.nonce {
			return nil // the write succeeded, and only its response was lost
		}
		if !errors.Is(putErr, objstore.ErrConflict) {
			return putErr
		}
	}
	return putErr
}

// putNext replaces the given version of an object, or creates the object if the version is "".
func putNext(ctx context.Context, b objstore.Conditional, key string, present objstore.Version, data []byte) (objstore.Version, error) {
	if present == "" {
		return b.Create(ctx, key, data)
	}
	return b.Replace(ctx, key, present, data)
}

// mayReplace returns an error unless the leader of the given term may replace a stored document.
// storedID, storedEpoch and storedTerm are the store ID, epoch and term recorded in that document.
func (id *StoreIdentity) mayReplace(key string, term uint64, storedID string, storedEpoch, storedTerm uint64) error {
	switch {
	case storedID != id.Store:
		return fmt.Errorf("%w: %s is of store %s, and this is %s", ErrForeign, key, storedID, id.Store)
	case storedEpoch > id.Epoch:
		return fencedByRestore(key, storedEpoch, id.Epoch)
	case storedEpoch == id.Epoch && storedTerm > term:
		return fmt.Errorf("%w: %s is of term %d, and this leader of term %d", ErrFenced, key, storedTerm, term)
	}
	return nil
}
