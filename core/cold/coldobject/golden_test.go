package coldobject_test

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/coldobject/coldobjecttest"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew")

const golden = "testdata/v2.cold"

// goldenRanges need two blocks, several records, a stream twice, and a range
// that crosses blocks.
func goldenRanges() []coldobject.Range {
	many := text("v1/many", 9, 1000, "onetwothree")
	many.Ends = []uint64{1003, 1006, 1011}
	return []coldobject.Range{
		many,
		text("v1/crossing", 1, 0, strings.Repeat("0123456789abcdef", coldobject.BlockSize/16)),
		text("v1/many", 9, 2000, "later"),
		text("b/ünïcode name", 1<<40, 7, "x"),
	}
}

// TestGolden pins version 2 of the format: what is written, byte for byte, and
// that such a file is still read.
func TestGolden(t *testing.T) {
	_, object := build(t, id, goldenRanges())
	if *rewrite {
		if err := os.WriteFile(golden, object, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(object, want) {
		t.Fatal("Build writes other bytes than the golden file holds: that needs a new version")
	}
	index, err := coldobject.ReadIndex(t.Context(), memory(want), id, int64(len(want)))
	if err != nil || len(index.Entries()) != 4 {
		t.Fatalf("ReadIndex: %v", err)
	}
}

// TestGoldenCompressed pins that a file of version 3 is read: a compressed block, one that is
// stored as it is, and a compressed index. It does not pin what is written, because another
// release of the zstd library may choose other matches.
func TestGoldenCompressed(t *testing.T) {
	const golden = "testdata/v3.cold"
	ranges := append(goldenRanges(), text("v1/random", 2, 0, noise(1, 500)))
	s, built := compress(t, id, ranges)
	if *rewrite {
		if err := os.WriteFile(golden, built, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	object, err := os.ReadFile(golden)
	if err != nil || !coldobjecttest.Compressed(object) {
		t.Fatalf("no object of version 3: %v", err)
	}
	index, err := coldobject.ReadIndex(t.Context(), memory(object), id, int64(len(object)))
	if err := errors.Join(err, coldobject.Verify(t.Context(), id, object)); err != nil {
		t.Fatal(err)
	}
	for i, r := range ranges {
		e, _ := index.Find(r.Name, s.Offsets[i])
		got, err := read(t, object, e.Offset, e.To-e.From)
		if err != nil || !bytes.Equal(got, r.Parts[0]) || !slices.Equal(slices.Collect(e.Ends(r.From, r.To)), r.Ends) {
			t.Errorf("%s from %d: %d bytes, %v", r.Name, r.From, len(got), err)
		}
	}
}
