// Package objcheck finds out what a store holds under the key of a cold object.
//
// A check returns an error, which has the details, and Of reduces that error to a Result. Checks
// differ only in how much they read: a Listing reads nothing of most objects, Probe one byte,
// Footer, Range and Index a part, and Whole and Load everything. So Intact speaks only for what was
// read.
//
// Invariants:
//   - a check asks the store, and neither a cache nor a file that is still open (objstore.Direct);
//   - a check evicts nothing, because a cache may have the last good copy;
//   - an object counts wherever the store can read it: on a peer, or in a former store;
//   - damage is reported only after objstore.Confirm has ruled out a damaged response.
//
// The package does not know which objects are needed, and keeps no record of what it finds.
package objcheck

import (
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/base/formats"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// Result is the outcome of a check.
type Result int

// The results of a check.
const (
	Intact      Result = iota
	Missing            // the store has no such object
	Damaged            // the object is empty, truncated, or fails a checksum
	Newer              // a later release has written the object
	Archived           // the object must be restored from an archive before it can be read
	Denied             // the store refuses to deliver the object
	Unreachable        // the check has failed, and proves nothing
)

// errEmpty wraps objstore.ErrNotFound, because an empty object has as little to offer as none.
var errEmpty = fmt.Errorf("%w: it is empty", objstore.ErrNotFound)

// Of returns what the error of a check, or of any read of a stored object, says about that object.
func Of(err error) Result {
	switch {
	case err == nil:
		return Intact
	case manifest.IsLost(err) && errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, errEmpty):
		return Missing
	case manifest.IsLost(err):
		return Damaged
	case errors.Is(err, formats.ErrNewer):
		return Newer
	case errors.Is(err, objstore.ErrArchived):
		return Archived
	case errors.Is(err, objstore.ErrRefused) && !errors.Is(err, objstore.ErrNoCopyInReach):
		return Denied
	}
	return Unreachable
}

// Lost reports whether the result proves that the object is missing or damaged.
func (r Result) Lost() bool { return r == Missing || r == Damaged }

// String returns the result's name, in lower case.
func (r Result) String() string {
	return [...]string{"intact", "missing", "damaged", "newer", "archived", "denied", "unreachable"}[r]
}

// Probe reads an object's first byte. That costs as much as a Stat, which would succeed for an
// archived object.
func Probe(ctx context.Context, store objstore.Store, key string) error {
	ctx = objstore.Direct(ctx)
	_, err := store.Get(ctx, key, make([]byte, 1), 0)
	if err == io.EOF { // another member may have a better copy
		_, err = store.Get(objstore.Reread(ctx), key, make([]byte, 1), 0)
	}
	if err == io.EOF {
		return fmt.Errorf("%s: %w", key, errEmpty)
	}
	return err
}

// Exists is Probe for callers that will not read the object, so an archived one passes. The error
// wraps objstore.ErrNotFound if the object is missing or empty.
func Exists(ctx context.Context, store objstore.Store, key string) error {
	if err := Probe(ctx, store, key); Of(err) != Archived {
		return err
	}
	return nil
}

// Range verifies a range of an object's payload, up to coldobject.MaxRead bytes of it.
func Range(ctx context.Context, store objstore.Store, key string, offset, length uint64) error {
	id, _ := coldobject.ParseAnyKey(key)
	length = min(length, coldobject.MaxRead)
	buffer := make([]byte, coldobject.Space(offset, length))
	_, err := coldobject.Read(objstore.Direct(ctx), objstore.Source{Store: store, Key: key}, id, offset, length, buffer)
	return err
}

// Footer verifies the last bytes of an object. It is the cheapest check that finds a truncated one.
func Footer(ctx context.Context, store objstore.Store, key string) error {
	ctx = objstore.Direct(ctx)
	object, err := store.Stat(ctx, key)
	if err != nil {
		return err
	}
	id, _ := coldobject.ParseAnyKey(key)
	source := objstore.Source{Store: store, Key: key}
	_, err = coldobject.PlainSize(ctx, source, id, object.Size)
	if coldobject.IsCorrupt(err) { // ReadIndex rules out a damaged response, and one bad copy
		_, err = ReadIndex(ctx, source, object.Size)
	}
	return err
}

// Index verifies an object's index, and returns it.
func Index(ctx context.Context, store objstore.Store, key string) (*coldobject.Index, error) {
	ctx = objstore.Direct(ctx)
	object, err := store.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	return ReadIndex(ctx, objstore.Source{Store: store, Key: key}, object.Size)
}

// ReadIndex is the part of Index that ordinary reads share, so it uses caches if ctx allows that.
// The size that the store has reported may be that of one member's truncated copy, which proves
// nothing until the store has tried to heal it.
func ReadIndex(ctx context.Context, source objstore.Source, size int64) (*coldobject.Index, error) {
	id, _ := coldobject.ParseAnyKey(source.Key)
	index, err := coldobject.ReadIndex(ctx, source, id, size)
	if !coldobject.IsCorrupt(err) {
		return index, err
	}
	switch now, failure := source.Store.Stat(objstore.Reread(ctx), source.Key); {
	case failure != nil:
		return nil, failure
	case now.Size != size:
		return coldobject.ReadIndex(ctx, source, id, now.Size)
	}
	return nil, err
}

// step is how many bytes Whole reads at a time.
const step = 1 << 20

// Whole verifies all of an object, a part at a time. With an error, it returns the range of the
// payload that has failed, which is empty if the index has.
func Whole(ctx context.Context, store objstore.Store, key string) (offset, length uint64, err error) {
	index, err := Index(ctx, store, key)
	if err != nil {
		return 0, 0, err
	}
	var size uint64
	for _, e := range index.Entries() {
		size = max(size, e.Offset+e.To-e.From)
	}
	id, _ := coldobject.ParseAnyKey(key)
	source := objstore.Source{Store: store, Key: key}
	blocks, buffer := coldobject.NewReader(), make([]byte, coldobject.Space(0, min(size, step)))
	for ; offset < size; offset += step {
		length = min(size-offset, step)
		if _, err := blocks.Read(objstore.Direct(ctx), source, id, offset, length, buffer); err != nil {
			return offset, length, err
		}
	}
	return 0, 0, nil
}

// Load downloads an object of a known size with one request, and repeats that if verify fails. It
// returns the last response if that was complete, even with an error. The error is an unwrapped
// io.EOF if the object is shorter than size.
func Load(ctx context.Context, store objstore.Store, key string, size int64, verify func([]byte) error) ([]byte, error) {
	content := make([]byte, size)
	err := objstore.Confirm(key, func() ([]byte, bool, error) {
		if n, err := store.Get(objstore.Direct(ctx), key, content, 0); err != nil && (err != io.EOF || n < len(content)) {
			content = nil
			return nil, false, err
		}
		err := verify(content)
		return content, err != nil, err
	})
	return content, err
}
