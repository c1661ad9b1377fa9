// Package coldobject implements the file format of cold objects. An object holds ranges of many
// streams of one group, one after the other, and ends with an index.
//
// The bytes of all ranges, one after the other, form the object's payload. A logical offset counts
// bytes from the start of the uncompressed payload. The payload is divided into blocks of
// BlockSize. Each block has a small header with a version and a checksum, so a ranged read can be
// verified without the index.
//
// In version 2, a block's place in the object is computed from its logical offset. In version 3,
// blocks are compressed separately, and a table at the start of the object says where they are. The
// index has the location and the record ends of each stream's range. A fixed-size footer has the
// index's checksum. docs/internals/formats/cold-object.md has the byte layouts.
//
// Invariants: an object never changes once it is written; every checksum covers the object's ID, so
// bytes of another object fail verification; a read returns verified bytes or a *CorruptionError.
// An object of a later version gives formats.ErrNewer instead.
//
// The package does not depend on an object store: it reads through the Source interface. It does
// not interpret records, track references to objects, or decide when an object is written.
package coldobject

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"ursula/core/base/formats"
	"ursula/core/stream"
)

// The limits of an object. A reader checks them before it allocates.
const (
	// BlockSize is how many payload bytes a block holds; only the last block
	// of an object may hold fewer.
	BlockSize = 64 << 10

	// MaxData bounds the payload of an object.
	MaxData = 1 << 30

	// MaxIndex bounds the encoded index.
	MaxIndex = 64 << 20

	// MaxRead is the largest number of payload bytes that one call of Reader.Read may request.
	MaxRead = 8 << 20
)

// The versions of the format. An object records its version in its footer and in each block. This
// release writes and reads both versions.
const (
	versionPlain = 2 // written by Build
	versionZstd  = 3 // written by Compress; releases up to 0.2 cannot read it
)

// ID identifies an object in a cluster.
type ID struct {
	Group  uint32
	Object uint64
}

// Of converts an object number, as it appears in the given group's state or tables, to the object's
// ID.
//
// Usually the object belongs to that group. But a group that was split from another also references
// that one's objects. The number of such an object encodes the group that owns it, and ID.Group is
// then that owner.
func Of(group uint32, object uint64) ID {
	owner, number := stream.ObjectOwner(group, object)
	return ID{Group: owner, Object: number}
}

// At returns the ID of the object that a location in a read plan refers to.
func At(location stream.Cold) ID { return Of(location.Group, location.Object) }

// In returns the number by which the given group refers to this object in its state. If the object
// belongs to another group, the number also encodes that owner. The function Of converts such a
// number back to an ID.
func (id ID) In(group uint32) uint64 { return stream.ObjectIn(group, id.Group, id.Object) }

const suffix = ".cold"

// Prefix returns the key prefix of a group's cold objects.
func Prefix(group uint32) string { return string(appendPrefix(nil, group)) }

func appendPrefix(dst []byte, group uint32) []byte {
	return append(appendNumber(append(dst, 'g'), uint64(group), 10, 5), '/')
}

// appendNumber appends n, padded with zeros to the given number of digits. It must be fast, because
// every read of a cold object builds a key. The fmt package would be ten times slower.
func appendNumber(dst []byte, n uint64, base, digits int) []byte {
	var buffer [20]byte
	number := strconv.AppendUint(buffer[:0], n, base)
	for range digits - len(number) {
		dst = append(dst, '0')
	}
	return append(dst, number...)
}

// Key returns the object's key in an object store, "g00001/000000000000002a.cold".
func (id ID) Key() string {
	var buffer [48]byte
	return string(append(appendNumber(appendPrefix(buffer[:0], id.Group), id.Object, 16, 16), suffix...))
}

// PrivateKey returns the key to use if the object stores a group's metadata entries, for example
// "private/g00001/000000000000002a.cold". Metadata entries include secret keys, so only nodes may
// read such objects. The separate prefix lets an operator deny other readers access to them.
func (id ID) PrivateKey() string { return PrivatePrefix + id.Key() }

// PrivatePrefix is the key prefix of the cold objects that store a group's metadata entries. See
// PrivateKey.
const PrivatePrefix = "private/"

// ParseAnyKey is like ParseKey, but also accepts the keys that PrivateKey returns.
func ParseAnyKey(key string) (ID, bool) { return ParseKey(strings.TrimPrefix(key, PrivatePrefix)) }

// ParseKey is the inverse of ID.Key. It returns false if the key is not one that ID.Key can return.
func ParseKey(key string) (ID, bool) {
	dir, name, _ := strings.Cut(key, "/")
	group, err := strconv.ParseUint(strings.TrimPrefix(dir, "g"), 10, 32)
	if err != nil {
		return ID{}, false
	}
	object, err := strconv.ParseUint(strings.TrimSuffix(name, suffix), 16, 64)
	if err != nil {
		return ID{}, false
	}
	id := ID{Group: uint32(group), Object: object}
	return id, id.Key() == key
}

// The kinds of damage that a CorruptionError wraps.
var (
	ErrChecksum  = errors.New("checksum does not match")
	ErrTruncated = errors.New("data ends early")
	ErrFormat    = errors.New("not a valid cold object")
)

// ErrLimit says that an object or a read would be larger than the format
// allows.
var ErrLimit = errors.New("beyond the limits of a cold object")

// ErrRange says that a range passed to Build is inconsistent.
var ErrRange = errors.New("malformed range")

// CorruptionError says that an object does not hold what was written into it.
type CorruptionError struct {
	Object string // the object's key
	Offset int64  // byte offset of the damaged part in the object
	Err    error  // ErrChecksum, ErrTruncated or one that wraps ErrFormat
}

// Error implements error.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("corrupt cold object %s at byte %d: %v", e.Object, e.Offset, e.Err)
}

// Unwrap returns the kind of damage.
func (e *CorruptionError) Unwrap() error { return e.Err }

// corrupt returns the error for a part of an object that cannot be decoded: a *CorruptionError,
// unless the part is intact and newer.
func corrupt(id ID, offset int64, err error) error {
	if errors.Is(err, formats.ErrNewer) {
		return fmt.Errorf("cold object %s: %w", id.Key(), err)
	}
	return &CorruptionError{Object: id.Key(), Offset: offset, Err: err}
}

// versionError refuses an unexpected version in a part that has passed its checksum.
func versionError(version uint16) error {
	if err := formats.Check("it", version, versionZstd); err != nil {
		return err
	}
	return fmt.Errorf("%w: version %d", ErrFormat, version)
}
