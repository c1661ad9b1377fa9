package manifest

import (
	"context"
	"encoding/binary"
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// readBlock returns the bytes of a block. They may be more than one read can get.
func readBlock(ctx context.Context, b objstore.Store, group uint32, at Block) (data []byte, err error) {
	id := coldobject.ID{Group: group, Object: at.Object}
	src := objstore.Source{Bucket: b, Key: id.Key()}
	for left := uint64(at.Length); left > 0; left = uint64(at.Length) - uint64(len(data)) {
		offset, n := at.Offset+uint64(len(data)), min(left, coldobject.MaxRead)
		parts, err := coldobject.Read(ctx, src, id, offset, n, make([]byte, coldobject.Space(offset, n)))
		if err != nil {
			return nil, fmt.Errorf("read a table: %w", err)
		}
		for _, part := range parts {
			data = append(data, part...)
		}
	}
	return data, nil
}

// entries goes through one or more blocks. The checksums of the cold object vouch for
// the bytes.
type entries struct {
	rest  []byte
	name  string // begins as a name that all others come after
	entry []byte // nil for a tombstone; shares the block's memory
	err   error
}

// next goes to the next entry and reports whether there is one.
func (e *entries) next() bool {
	if len(e.rest) == 0 {
		return false
	}
	last := e.name
	e.name = string(e.take(0))
	e.entry = nil
	if e.err == nil && len(e.rest) > 0 && e.rest[0] == 0 {
		e.rest = e.rest[1:]
	} else {
		e.entry = e.take(1)
	}
	if e.err == nil && e.name <= last {
		e.fail()
	}
	return e.err == nil
}

// take returns the bytes behind their length, which was written with something added.
func (e *entries) take(added uint64) []byte {
	length, n := binary.Uvarint(e.rest)
	if n <= 0 || length < added || length-added > uint64(len(e.rest)-n) {
		e.fail()
		return nil
	}
	end := n + int(length-added)
	taken := e.rest[n:end:end]
	e.rest = e.rest[end:]
	return taken
}

func (e *entries) fail() {
	e.rest, e.err = nil, fmt.Errorf("%w: a block of a table after %q", ErrDamaged, e.name)
}

// find returns the entry of a name: nil for a tombstone, false for none.
func (e *entries) find(name string) (entry []byte, found bool) {
	for e.next() && e.name <= name {
		if e.name == name {
			return e.entry, true
		}
	}
	return nil, false
}
