package coldobject_test

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
)

const block = coldobject.BlockSize

// mixed has blocks that compress and blocks that do not.
func mixed() []coldobject.Range {
	return []coldobject.Range{
		text("v1/a", 1, 0, strings.Repeat("some text ", block/5)), text("v1/b", 1, 0, noise(1, 3*block)),
		text("v1/c", 1, 0, strings.Repeat("other words ", block/5)),
	}
}

func TestIncompressibleDataStaysAsItIs(t *testing.T) {
	for name, data := range map[string]string{
		"random": noise(1, 10*block), "short": "tiny", "mostly random": noise(1, 10*block) + strings.Repeat("x", block),
	} {
		ranges := []coldobject.Range{text("v1/a", 1, 0, data)}
		_, plain := build(t, id, ranges)
		s, object := compress(t, id, ranges)
		if !bytes.Equal(object, plain) || &s.Parts[1][0] != &ranges[0].Parts[0][0] {
			t.Errorf("%s: the object has %d bytes instead of %d, or is a copy", name, len(object), len(plain))
		}
	}
	s, _ := build(t, id, []coldobject.Range{text("v1/a", 1, 0, noise(1, 10*block))})
	if allocs := testing.AllocsPerRun(5, func() { _ = s.Compress() }); allocs > 10 {
		t.Errorf("%v allocations: random data has reached an encoder", allocs)
	}
}

func TestPlainSizeIsThatOfVersion2(t *testing.T) {
	plain, v2 := build(t, id, mixed())
	_, v3 := compress(t, id, mixed())
	for _, object := range []memory{v2, v3} {
		if size, err := coldobject.PlainSize(t.Context(), object, id, int64(len(object))); err != nil || size != plain.Size {
			t.Errorf("PlainSize of %d bytes = %d, %v, want %d", len(object), size, err, plain.Size)
		}
	}
}

// counted is an object that counts requests, and notes the last one.
type counted struct {
	memory
	requests   int
	from, size int64
}

func (c *counted) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	c.requests, c.from, c.size = c.requests+1, offset, int64(len(dst))
	return c.memory.ReadAt(ctx, dst, offset)
}

func TestOnlyTheFirstReadTakesAnotherRequest(t *testing.T) {
	_, v2 := build(t, id, mixed())
	_, v3 := compress(t, id, mixed())
	for _, object := range []memory{v2, v3} {
		for first, want := range map[uint64]int{0: 1, block - 1: 1, 5 * block: 2} {
			r, src := coldobject.NewReader(), &counted{memory: object}
			for i, at := range []uint64{first, 3 * block, 0, 6 * block} {
				from, size, known := r.StoredRange(id, at, 100)
				src.requests = 0
				if _, err := r.Read(t.Context(), src, id, at, 100, make([]byte, coldobject.Space(at, 100))); err != nil {
					t.Fatal(err)
				}
				if src.requests != want || known != (i > 0) || want == 1 && (src.from != from || src.size != size) {
					t.Errorf("%d bytes, at %d after %d: %d requests, want %d; the last for [%d, +%d), Place said [%d, +%d), %v",
						len(object), at, first, src.requests, want, src.from, src.size, from, size, known)
				}
				want = 1
			}
		}
	}
}

func TestDamageOfACompressedObjectIsFound(t *testing.T) {
	const length = block + 300
	_, object := compress(t, id, []coldobject.Range{text("v1/a", 1, 0, strings.Repeat("x", block)+noise(1, 300))})
	if !coldobjecttest.Compressed(object) {
		t.Fatal("the object is not compressed")
	}
	for at := range object {
		for bit := range 8 {
			object[at] ^= 1 << bit
			wantCorrupt(t, object, length, at)
			object[at] ^= 1 << bit
		}
		wantCorrupt(t, slices.Clone(object[:at]), length, at)
	}
	var damage *coldobject.CorruptionError
	if _, err := read(t, object, block, 301); !errors.As(err, &damage) {
		t.Errorf("a read beyond the data: %v", err)
	}
	other := coldobject.ID{Group: id.Group, Object: id.Object + 1}
	if _, err := coldobject.Read(t.Context(), object, other, 0, 1, make([]byte, 2*block)); !errors.Is(err, coldobject.ErrChecksum) {
		t.Errorf("the table of another object: %v", err)
	}
	if err := coldobject.Verify(t.Context(), id, slices.Insert(slices.Clone(object), len(object)-56-int(object[len(object)-24]), 0)); !errors.As(err, &damage) {
		t.Errorf("a byte between the blocks and the index: %v", err)
	}
}

// The first block of version 2 lies where version 3 has its table.
func TestADamagedFirstBlockSparesTheOthers(t *testing.T) {
	for _, version := range []byte{0, 3} {
		object := sample(t)
		object[4] = version
		if got, err := read(t, object, block, 5); err != nil || string(got) != "short" {
			t.Errorf("version %d: %q, %v", version, got, err)
		}
	}
}

func TestALayoutFromADamagedCopyIsForgotten(t *testing.T) {
	_, object := compress(t, id, mixed())
	damaged := bytes.Clone(object)
	damaged[4] = 2
	r := coldobject.NewReader()
	r.Learn(id, damaged[:coldobject.HeadSize])
	parts, err := r.Read(t.Context(), &copied{object, damaged}, id, 0, 9, make([]byte, 2*block))
	if got := bytes.Join(parts, nil); err != nil || string(got) != "some text" {
		t.Errorf("Read = %q, %v", got, err)
	}
}

// Tests of deletion rely on this.
func TestContainsLooksIntoCompressedObjects(t *testing.T) {
	long := strings.Repeat("some text ", 100)
	_, object := compress(t, id, mixed())
	if bytes.Contains(object, []byte(long)) || !coldobjecttest.Contains(object, long) || !coldobjecttest.Contains(object, "v1/c") {
		t.Error("the text is stored as it is, or is not found")
	}
	if coldobjecttest.Contains(object, "absent") {
		t.Error("an absent text is found")
	}
}

// Many Readers serve only one read. If they survive a collection, they count as live memory and
// postpone the next one, and with a high GOGC the heap grows exponentially.
func TestOneCollectionFreesAReaderAndItsBuffer(t *testing.T) {
	_, object := compress(t, id, mixed())
	r, buf := coldobject.NewReader(), make([]byte, coldobject.Space(0, 100))
	if _, err := r.Read(t.Context(), object, id, 0, 100, buf); err != nil {
		t.Fatal(err)
	}
	reader, buffer := weak.Make(r), weak.Make(&buf[0])
	runtime.GC()
	if reader.Value() != nil || buffer.Value() != nil {
		t.Errorf("reader kept: %t, buffer kept: %t", reader.Value() != nil, buffer.Value() != nil)
	}
}
