package coldobject

import (
	"strconv"
	"strings"

	"ursula/core/stream"
)

// ID identifies an object in a cluster.
type ID struct {
	Group  uint32
	Object uint64
}

// Of returns the ID of an object that the state of a group, or a plan or table of it, refers to.
func Of(group uint32, object uint64) ID {
	owner, number := stream.ObjectOwner(group, object)
	return ID{Group: owner, Object: number}
}

// In returns the number by which the state of a group refers to the object.
func (id ID) In(group uint32) uint64 { return stream.ObjectIn(group, id.Group, id.Object) }

const suffix = ".cold"

// Prefix returns what the keys of all objects of a group begin with.
func Prefix(group uint32) string { return string(appendPrefix(nil, group)) }

func appendPrefix(dst []byte, group uint32) []byte {
	return append(appendNumber(append(dst, 'g'), uint64(group), 10, 5), '/')
}

// appendNumber appends n with at least so many digits. Reads of cold bytes need a key for each piece, and fmt takes
// ten times as long.
func appendNumber(dst []byte, n uint64, base, digits int) []byte {
	var buffer [20]byte
	number := strconv.AppendUint(buffer[:0], n, base)
	for range digits - len(number) {
		dst = append(dst, '0')
	}
	return append(dst, number...)
}

// Key returns the object's key in a bucket, "g00001/000000000000002a.cold".
func (id ID) Key() string {
	var buffer [48]byte
	return string(append(appendNumber(appendPrefix(buffer[:0], id.Group), id.Object, 16, 16), suffix...))
}

// PrivateKey returns the key of an object with metadata entries, "private/g00001/000000000000002a.cold",
// which only nodes may read.
func (id ID) PrivateKey() string { return PrivatePrefix + id.Key() }

// PrivatePrefix is what the keys of objects with metadata entries begin with.
const PrivatePrefix = "private/"

// ParseAnyKey is ParseKey that also takes the keys of PrivateKey.
func ParseAnyKey(key string) (ID, bool) { return ParseKey(strings.TrimPrefix(key, PrivatePrefix)) }

// ParseKey returns the ID that a key stands for, or false when the key is not
// an object's.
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
