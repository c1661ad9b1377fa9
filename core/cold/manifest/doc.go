// Package manifest is what a bucket says about a store: whose it is, and for each group
// where the entries of its streams lie. Readers without Raft go by it, and a cluster is
// rebuilt from it. docs/formats/manifest.md has the formats.
//
// The identity names the store. The root of a group describes the group's state at one
// moment, the cut. It refers to tables, which lie in cold objects: a full table has the
// entry of every stream, and each later one has what changed since, with tombstones for
// deleted names. The newest entry of a name counts.
//
// Invariants: a root never makes room for one of a lower epoch or term, nor, within an
// epoch, for one of an earlier cut or another lineage; a Writer that was fenced writes no more; what was read
// has passed its checksum.
//
// The package does not know what entries and the state of a group mean, when a checkpoint
// is due, or which objects may be deleted.
package manifest

import "errors"

// Outcomes that callers tell apart. Test with errors.Is.
var (
	// ErrForeign says that a bucket belongs to another store.
	ErrForeign = errors.New("the bucket belongs to another store")
	// ErrFenced says that a later leader or a restored cluster has taken over.
	ErrFenced = errors.New("a later leader has taken over the manifest")
	// ErrBehind says that the store describes a later state than this node has, or another history.
	ErrBehind = errors.New("the bucket is ahead of this node")
	// ErrDamaged says that a document or table does not hold what was written.
	ErrDamaged = errors.New("the manifest is damaged")
	// ErrNoBackup says that there is no complete backup of a name.
	ErrNoBackup = errors.New("there is no such backup")
	// ErrBackupExists says that a name is taken.
	ErrBackupExists = errors.New("there is a backup of this name")
	// ErrBackupName says that a text cannot name a backup.
	ErrBackupName = errors.New("a backup's name has up to 64 letters, digits, - and _")
	// ErrNone says that a store has no manifest.
	ErrNone = errors.New("the store of cold objects has no manifest: it needs --cold s3://BUCKET/PREFIX, or dir:PATH on a standalone node")
	// ErrNoEntry says that a group's tables have no stream of this name.
	ErrNoEntry = errors.New("no such stream in the manifest")
	// ErrMoved says that a group had not the slot of a stream when its root was written.
	ErrMoved = errors.New("another group has the slot")
)
