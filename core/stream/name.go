package stream

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// DefaultBucket is the built-in bucket, which serves /v1/stream/. Its name is shorter than the
// minimum for the buckets that clients create, so it cannot collide with theirs.
const DefaultBucket = "v1"

// MaxNameBytes bounds a stream's name, bucket included.
const MaxNameBytes = 1024

// ErrName says that a stream's path cannot be used as a name.
var ErrName = errors.New("invalid stream path")

// Name identifies a stream on the whole cluster: "bucket/path". The path may
// have several segments; percent-encoding is already undone.
type Name string

// MakeName joins a bucket and a path, and validates the path. It must be UTF-8 without control
// characters, and no segment may be empty, "." or "..". The error wraps ErrName.
func MakeName(bucket, path string) (Name, error) {
	if len(bucket)+1+len(path) > MaxNameBytes {
		return "", fmt.Errorf("%w: longer than %d bytes", ErrName, MaxNameBytes)
	}
	if !utf8.ValidString(path) {
		return "", fmt.Errorf("%w: not UTF-8", ErrName)
	}
	for segment := range strings.SplitSeq(path, "/") {
		if err := checkSegment(segment); err != nil {
			return "", err
		}
	}
	return Name(bucket + "/" + path), nil
}

// Bucket is the part of the name before its first slash.
func (n Name) Bucket() string {
	bucket, _, _ := strings.Cut(string(n), "/")
	return bucket
}

// Path is the part of the name after its bucket.
func (n Name) Path() string {
	_, path, _ := strings.Cut(string(n), "/")
	return path
}

// snapshotSuffix ends the name of the internal stream that holds a stream snapshot. It contains a
// control character, so clients cannot use such a name.
const snapshotSuffix = "\x00snapshot"

// foldSuffix ends the name of the internal stream that holds the fold of a State stream.
const foldSuffix = "\x00fold"

// MaxStoredNameBytes bounds the names of all streams that can have bytes, including internal ones.
const MaxStoredNameBytes = MaxNameBytes + max(len(snapshotSuffix), len(foldSuffix), len(forkCopySuffix))

// Snapshot returns the name of the internal stream that holds the content of this stream's
// snapshot.
func (n Name) Snapshot() Name { return n + snapshotSuffix }

// IsSnapshot reports whether n names an internal stream that holds a stream snapshot.
func (n Name) IsSnapshot() bool { return strings.HasSuffix(string(n), snapshotSuffix) }

// Fold returns the name of the internal stream that holds this stream's fold.
func (n Name) Fold() Name { return n + foldSuffix }

// IsFold reports whether n names an internal stream that holds a fold.
func (n Name) IsFold() bool { return strings.HasSuffix(string(n), foldSuffix) }

// forkCopySuffix is appended to a fork's name, to name the internal stream that holds the fork's
// copy of its inherited bytes.
//
// The suffix is stored, so it must not change. The copy has the same slot as its fork.
const forkCopySuffix = "/\x00copy"

func (n Name) forkCopy() Name { return n + forkCopySuffix }

func (n Name) isForkCopy() bool { return strings.HasSuffix(string(n), forkCopySuffix) }

// refRowInfix separates a source's name from a reference in the name of a reference row
// (references.go). afterRefRows is the first text that sorts after all that begin with it.
const (
	refRowInfix  = "\x00ref"
	afterRefRows = "\x00reg"
)

func (n Name) refRow(ref string) Name { return n + refRowInfix + Name(ref) }

// cutRefRow reverses refRow. For any other name, source is n.
func (n Name) cutRefRow() (source Name, ref string, ok bool) {
	before, ref, ok := strings.Cut(string(n), refRowInfix)
	return Name(before), ref, ok
}

func (n Name) isRefRow() bool { return strings.Contains(string(n), refRowInfix) }

// OnlyRefRowsBetween reports whether all names from a to b are those of reference rows. The loss of
// such entries costs a restore nothing, because Reconcile rebuilds all references from the forks.
func OnlyRefRowsBetween(a, b Name) bool {
	source, _, isRow := a.cutRefRow()
	return isRow && strings.HasPrefix(string(b), string(source.refRow("")))
}

// pastRefRows returns the first name from n on that is not that of a reference row.
func (n Name) pastRefRows() Name {
	if source, _, ok := n.cutRefRow(); ok {
		return source + afterRefRows
	}
	return n
}

// isInternal reports whether n names an internal stream. Such a stream holds a stream snapshot, a
// fold, or a fork's copy of its inherited bytes, or is a reference row. Internal streams do not
// count toward the number of streams in a bucket or group.
func (n Name) isInternal() bool {
	return n.IsSnapshot() || n.IsFold() || n.isForkCopy() || n.isRefRow()
}

// owner returns the name of the stream that an internal stream belongs to. For any other stream it
// returns n.
func (n Name) owner() Name {
	n, _, _ = n.cutRefRow()
	name := strings.TrimSuffix(strings.TrimSuffix(string(n), snapshotSuffix), foldSuffix)
	return Name(strings.TrimSuffix(name, forkCopySuffix))
}

// Stem returns the part of an internal stream's name before the control character. For any other
// stream it returns n. Only internal streams sort between two names of the same stem.
func (n Name) Stem() Name {
	stem, _, _ := strings.Cut(string(n), "\x00")
	return Name(stem)
}

// IsDeep reports whether n is outside the built-in bucket and has a path of more than two segments.
// Such names need feature.Applications, because earlier releases compute another slot for them.
func (n Name) IsDeep() bool {
	return n.Bucket() != DefaultBucket && strings.Count(string(n.owner()), "/") > 2
}

// Affinity returns the part of the name that is hashed to select its slot. For a path of one or two
// segments outside the built-in bucket, that is the bucket and the first segment (the affinity
// key), so streams that share this segment are always in one group. For all others it is the whole
// name. An internal stream has the affinity of its owner.
func (n Name) Affinity() string {
	n = n.owner()
	bucket, path, _ := strings.Cut(string(n), "/")
	key, rest, _ := strings.Cut(path, "/")
	if bucket == DefaultBucket || strings.Contains(rest, "/") {
		return string(n)
	}
	// A forwarded command may have a name without a slash.
	return string(n[:min(len(bucket)+len("/")+len(key), len(n))])
}

func checkSegment(segment string) error {
	switch segment {
	case "":
		return fmt.Errorf("%w: empty segment", ErrName)
	case ".", "..":
		return fmt.Errorf("%w: segment %q", ErrName, segment)
	}
	for i := range len(segment) {
		if c := segment[i]; c < 0x20 || c == 0x7f {
			return fmt.Errorf("%w: control character %#x", ErrName, c)
		}
	}
	return nil
}
