package coldobject_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// sample has a full block and a short one.
func sample(t tester) memory {
	_, object := build(t, id, []coldobject.Range{
		text("v1/long", 1, 100, string(bytes.Repeat([]byte("x"), coldobject.BlockSize))),
		text("v1/short", 2, 0, "short"),
	})
	return object
}

// TestEveryFlippedBitIsFound flips each bit of a small object, and one in
// each byte of a larger one, and reads everything.
func TestEveryFlippedBitIsFound(t *testing.T) {
	_, small := build(t, id, []coldobject.Range{text("v1/a", 1, 0, "some bytes"), text("v1/b", 1, 5, "others")})
	for at := range small {
		for bit := range 8 {
			small[at] ^= 1 << bit
			wantCorrupt(t, small, 16, at)
			small[at] ^= 1 << bit
		}
	}
	large := sample(t)
	for at := 0; at < len(large); at += 97 {
		large[at] ^= 0x10
		wantCorrupt(t, large, coldobject.BlockSize+5, at)
		large[at] ^= 0x10
	}
}

func TestEveryTruncationIsFound(t *testing.T) {
	_, object := build(t, id, []coldobject.Range{text("v1/a", 1, 0, "some bytes"), text("v1/b", 1, 5, "others")})
	for size := range object {
		wantCorrupt(t, slices.Clone(object[:size]), 16, size)
	}
}

// wantCorrupt fails unless reading all of an object finds damage, at or before
// the byte that was damaged or in a structure that holds it.
func wantCorrupt(t *testing.T, object memory, length uint64, at int) {
	t.Helper()
	_, blocks := read(t, object, 0, length)
	_, index := coldobject.ReadIndex(t.Context(), object, id, int64(len(object)))
	var damage *coldobject.CorruptionError
	if !errors.As(errors.Join(blocks, index), &damage) {
		t.Fatalf("damage at %d was not found", at)
	}
	if damage.Object != id.Key() || damage.Offset > int64(at) {
		t.Fatalf("damage at %d was reported as %v", at, damage)
	}
}

func TestBytesOfAnotherPlaceDoNotPass(t *testing.T) {
	object := sample(t)
	other := coldobject.ID{Group: id.Group, Object: id.Object + 1}
	buf := make([]byte, coldobject.Space(0, 10))
	if _, err := coldobject.Read(t.Context(), object, other, 0, 10, buf); !errors.Is(err, coldobject.ErrChecksum) {
		t.Errorf("block of another object: %v", err)
	}
	if _, err := coldobject.ReadIndex(t.Context(), object, other, int64(len(object))); !errors.Is(err, coldobject.ErrFormat) {
		t.Errorf("index of another object: %v", err)
	}
	shifted := object[coldobject.BlockSize+8:]
	if _, err := read(t, shifted, 0, 5); !errors.Is(err, coldobject.ErrChecksum) {
		t.Errorf("block of another place: %v", err)
	}
}

func TestReadBeyondTheDataIsCorruption(t *testing.T) {
	object := sample(t)
	for _, row := range []struct{ offset, length uint64 }{
		{coldobject.BlockSize, 6}, {coldobject.BlockSize + 5, 1}, {coldobject.BlockSize - 1, 7}, {2 * coldobject.BlockSize, 1}, {9 * coldobject.BlockSize, 1},
	} {
		var damage *coldobject.CorruptionError
		if _, err := read(t, object, row.offset, row.length); !errors.As(err, &damage) {
			t.Errorf("read(%d, %d): %v", row.offset, row.length, err)
		}
	}
}

// copied is an object whose cached copy is damaged.
type copied struct {
	memory
	damaged memory
}

func (c *copied) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	if !objstore.IsReread(ctx) {
		return c.damaged.ReadAt(ctx, dst, offset)
	}
	return c.memory.ReadAt(ctx, dst, offset)
}

func TestADamagedCopyIsReadOnceMore(t *testing.T) {
	_, object := build(t, id, []coldobject.Range{text("v1/s", 1, 0, "hello")})
	damaged := bytes.Clone(object)
	damaged[10] ^= 1
	damaged[len(damaged)-1] ^= 1
	if parts, err := coldobject.Read(t.Context(), &copied{object, damaged}, id, 0, 5, make([]byte, 1<<20)); err != nil {
		t.Errorf("Read = %q, %v", parts, err)
	}
	if _, err := coldobject.ReadIndex(t.Context(), &copied{object, damaged}, id, int64(len(object))); err != nil {
		t.Errorf("ReadIndex = %v", err)
	}
}

// dropping is an object of which one read ends halfway, as a connection does.
type dropping struct {
	memory
	left *int // reads until then
}

func (d dropping) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	*d.left--
	if *d.left != -1 {
		return d.memory.ReadAt(ctx, dst, offset)
	}
	n, _ := d.memory.ReadAt(ctx, dst[:len(dst)/2], offset)
	return n, fmt.Errorf("connection closed: %w", io.EOF)
}

func TestADroppedReadIsNoDamage(t *testing.T) {
	ranges := []coldobject.Range{text("v1/a", 1, 0, string(bytes.Repeat([]byte("x"), 3*coldobject.BlockSize)))}
	_, plain := build(t, id, ranges)
	_, compressed := compress(t, id, ranges)
	for _, object := range []memory{plain, compressed} {
		for nth := 0; ; nth++ {
			left := nth
			src, buf := dropping{object, &left}, make([]byte, coldobject.Space(0, 10))
			_, first := coldobject.Read(t.Context(), src, id, 0, 10, buf)
			_, later := coldobject.Read(t.Context(), src, id, 2*coldobject.BlockSize, 10, buf)
			_, index := coldobject.ReadIndex(t.Context(), src, id, int64(len(object)))
			err := errors.Join(first, later, index)
			if left >= 0 {
				break
			}
			if _, damaged := errors.AsType[*coldobject.CorruptionError](err); damaged || !errors.Is(err, io.EOF) {
				t.Errorf("read %d is dropped: %v", nth, err)
			}
		}
	}
}
