// Package objstore defines the interface to an object store: objects are written whole, read by
// range, listed by prefix and deleted.
//
// It also defines the syntax of keys. It does not know what objects contain, or who retries: an
// implementation reports the outcome of one attempt. Every implementation must pass the acceptance
// suite in package objstoretest.
package objstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"
)

// Errors that callers distinguish with errors.Is.
//
// Only ErrNotFound, or two equal, complete responses that fail verification (see Confirm), prove
// damage. Implementations wrap every failure of the store or the network with Unavailable.
var (
	// ErrNotFound says that there is no object under a key.
	ErrNotFound = errors.New("object not found")
	// ErrUnavailable means that the request failed; the object may exist.
	ErrUnavailable = errors.New("object store is unavailable")
	// ErrNoCopyInReach accompanies ErrUnavailable if this node's copy is missing or damaged, no
	// peer has delivered a good one, and some peer has failed to answer. It proves no loss.
	ErrNoCopyInReach = errors.New("no good copy is within reach")
	// ErrArchived accompanies ErrUnavailable if the object exists, but must be restored from an
	// archive before it can be read, so test for it first. It is neither a loss nor an outage, and
	// no reason to delete or overwrite anything.
	ErrArchived = errors.New("object is archived")
	// ErrRefused accompanies ErrUnavailable if the store has refused the request for a reason that
	// may concern only its key, such as a policy or the key that encrypts the object.
	ErrRefused = errors.New("request was refused")
	// ErrNotCached says that a read with a context of CachedOnly would have had to ask the store.
	ErrNotCached = errors.New("object is not cached")
	// ErrTooLarge says that an object has more bytes than the caller accepts.
	ErrTooLarge = errors.New("object is too large")
	// ErrConflict means that the condition of a conditional write did not hold.
	ErrConflict = errors.New("object was changed by another writer")
)

// Store stores objects under keys that pass CheckKey; other keys fail with ErrKey. All methods are
// safe for concurrent use, return an error that wraps ctx.Err() soon after ctx is done, and time
// out if the store does not respond.
type Store interface {
	// Put stores the concatenation of parts under key, replacing what is there.
	// It is atomic: readers see all of the object or nothing of it, also after a
	// crash. When Put returns nil the object survives a crash.
	// After an error it may or may not be there. The parts must not change until
	// Put returns; they are not kept.
	Put(ctx context.Context, key string, parts ...[]byte) error

	// Get reads into dst from the given offset, and returns the number of bytes read. A short read
	// returns an error: an unwrapped io.EOF at the end of the object, or one that wraps ErrNotFound
	// if the object does not exist.
	Get(ctx context.Context, key string, dst []byte, offset int64) (int, error)

	// Stat describes an object, or returns an error that wraps ErrNotFound.
	Stat(ctx context.Context, key string) (Object, error)

	// Delete removes an object; a missing one is no error. A crash soon after
	// may bring it back: the caller must be able to delete it again.
	Delete(ctx context.Context, key string) error

	// List yields the objects whose keys begin with prefix, in the order of
	// their keys. Objects put or deleted meanwhile may or may not be seen. An
	// error is yielded once, as the last pair.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
}

// Size returns the length of the object that consists of parts.
func Size(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

// Conditional is a Store that several writers can share.
type Conditional interface {
	Store
	Versioned
}

// Versioned provides compare-and-swap on objects: of several writers with the same condition, one
// wins. Create and Replace are atomic and durable like Put. After an error other than ErrConflict,
// or an ErrConflict that follows such an error, the write may have taken effect; the caller must
// read the object to find out.
type Versioned interface {
	// Create stores an object if there is none under key, and returns its version.
	// Otherwise the error wraps ErrConflict.
	Create(ctx context.Context, key string, parts ...[]byte) (Version, error)

	// Replace overwrites an object if it has the version old, and returns the new version.
	// Otherwise the error wraps ErrConflict, even if the object no longer exists.
	Replace(ctx context.Context, key string, old Version, parts ...[]byte) (Version, error)

	// Read returns an object of at most limit bytes with its version. The error wraps
	// ErrNotFound or ErrTooLarge.
	Read(ctx context.Context, key string, limit int64) ([]byte, Version, error)

	// ReadAged is like Read, but also returns the object's age at the time of the response, by the
	// store's clock. The age may be up to a second too high, but is never too low.
	ReadAged(ctx context.Context, key string, limit int64) ([]byte, Version, time.Duration, error)
}

// Version distinguishes successive objects under one key, like an ETag. Equal contents may have
// equal versions.
type Version string

// Object describes a stored object.
type Object struct {
	Key  string
	Size int64 // bytes
	// Archived is set by a listing if the object's storage class needs a restore. Only a read is
	// conclusive: there may be a restored copy, and some archives do not show in listings.
	Archived bool `json:"-"`
}

// MaxKeyBytes bounds a key.
const MaxKeyBytes = 512

// ErrKey says that a string cannot be used as a key.
var ErrKey = errors.New("invalid object key")

// CheckKey returns an error that wraps ErrKey unless key is made of names
// joined by slashes, each of letters, digits, "-" and "_", of which the last,
// and only the last, has an extension: "g00001/manifest.json".
//
// The extension ensures that a store on a file system never needs the same path as both a file and
// a directory.
func CheckKey(key string) error {
	if len(key) > MaxKeyBytes {
		return fmt.Errorf("%w: longer than %d bytes", ErrKey, MaxKeyBytes)
	}
	dirs, last := "", key
	if i := strings.LastIndexByte(key, '/'); i >= 0 {
		dirs, last = key[:i], key[i+1:]
	}
	stem, extension, _ := strings.Cut(last, ".")
	if !isName(stem) || !isName(extension) {
		return fmt.Errorf("%w: %q has no name with an extension", ErrKey, key)
	}
	if len(last) == len(key) {
		return nil
	}
	return checkDirs(key, dirs)
}

func checkDirs(key, dirs string) error {
	for name := range strings.SplitSeq(dirs, "/") {
		if !isName(name) {
			return fmt.Errorf("%w: %q in %q", ErrKey, name, key)
		}
	}
	return nil
}

// isName reports whether s is a non-empty run of the key alphabet.
func isName(s string) bool {
	for i := range len(s) {
		if !isNameChar(s[i]) {
			return false
		}
	}
	return s != ""
}

func isNameChar(c byte) bool {
	switch {
	case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		return true
	}
	return c == '-' || c == '_'
}
