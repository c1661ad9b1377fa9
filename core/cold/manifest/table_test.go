package manifest_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// layers is a root with a full table and two later ones, and what it describes.
func layers(t *testing.T, b objstore.Store) (*manifest.Root, map[string]string) {
	full, first, second := many(1000, "full"), many(500, "first"), []item{
		{name(0), ""}, {name(3), "again"}, {name(700), ""}, {"v1/zzz", "new"},
	}
	first[3].entry = ""
	want := make(map[string]string)
	for _, table := range [][]item{full, first, second} {
		for _, i := range table {
			want[i.name] = i.entry
		}
	}
	maps.DeleteFunc(want, func(_, entry string) bool { return entry == "" })
	return &manifest.Root{Group: 3, Tables: []manifest.Table{
		putTable(t, b, 3, 1, full...), putTable(t, b, 3, 2, first...), putTable(t, b, 3, 3, second...),
	}}, want
}

func TestEachMergesTables(t *testing.T) {
	b := openStore(t)
	root, want := layers(t, b)
	if blocks := len(root.Tables[0].Blocks); blocks < 4 {
		t.Fatalf("only %d blocks", blocks)
	}
	var names []string
	err := manifest.Each(t.Context(), b, root, func(name string, entry []byte) error {
		names = append(names, name)
		if want[name] != string(entry) {
			t.Errorf("%s is %q, want %q", name, entry, want[name])
		}
		return nil
	})
	if err != nil || !slices.Equal(names, slices.Sorted(maps.Keys(want))) {
		t.Fatalf("%d names, %d expected: %v", len(names), len(want), err)
	}
}

func TestEachStopsAtErrors(t *testing.T) {
	b := openStore(t)
	root, _ := layers(t, b)
	stop := errors.New("stop")
	if err := manifest.Each(t.Context(), b, root, func(string, []byte) error { return stop }); err != stop {
		t.Fatalf("Each = %v", err)
	}
	if err := b.Delete(t.Context(), "g00003/0000000000000002.cold"); err != nil {
		t.Fatal(err)
	}
	err := manifest.Each(t.Context(), b, root, func(string, []byte) error { return nil })
	if !errors.Is(err, objstore.ErrNotFound) {
		t.Fatalf("Each without an object = %v", err)
	}
}

func TestNamesOutOfOrderPanic(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Fatal("a table was written that hides a stream")
		}
	}()
	var w manifest.TableWriter
	w.Add("v1/b", nil)
	w.Add("v1/a", nil)
}

// TestLargeRootStaysSmall writes the largest root that a group has in practice: 9 tables of
// 300 blocks each, for some million streams.
func TestLargeRootStaysSmall(t *testing.T) {
	b := openStore(t)
	root := manifest.Root{}
	for object := range uint64(9) {
		var w manifest.TableWriter
		for i := range 300 {
			name := fmt.Sprintf("acme/tenant-%04d/7f3c9a52-8c1e-4b6e-9d0a-%012d", i, object)
			w.Add(name, make([]byte, manifest.BlockSize))
		}
		_, _, table := w.Finish()
		table.Place(object, 1<<20)
		root.Tables = append(root.Tables, table)
	}
	w := manifest.NewWriter(b, store, 3)
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if err := w.Write(t.Context(), root); err != nil {
		t.Fatal(err)
	}
	object, err := b.Stat(t.Context(), "g00003/root.json")
	if err != nil || object.Size > 80<<10 {
		t.Errorf("root of 2700 blocks has %d bytes: %v", object.Size, err)
	}
	back, err := manifest.ReadRoot(t.Context(), b, 3)
	if err != nil || !slices.Equal(back.Tables[8].Blocks, root.Tables[8].Blocks) {
		t.Errorf("the blocks are others after the way through the object store: %v", err)
	}
}

// TestLargeEntry takes an entry through that is larger than one read of a cold object.
func TestLargeEntry(t *testing.T) {
	b := openStore(t)
	large := strings.Repeat("ranges, ", 9<<17)
	root := &manifest.Root{Group: 3, Tables: []manifest.Table{
		putTable(t, b, 3, 1, item{"v1/a", "small"}, item{"v1/b", large}, item{"v1/c", "small"}),
	}}
	got := make(map[string]string)
	err := manifest.Each(t.Context(), b, root, func(name string, entry []byte) error {
		got[name] = string(entry)
		return nil
	})
	if err != nil || len(got) != 3 || got["v1/b"] != large || got["v1/c"] != "small" {
		t.Errorf("%d entries, the large one has %d bytes: %v", len(got), len(got["v1/b"]), err)
	}
}

func TestALargeEntryHasABlockToItself(t *testing.T) {
	var w manifest.TableWriter
	w.Add("a", []byte("small"))
	w.Add("b", make([]byte, 1<<20))
	w.Add("c", []byte("small"))
	if _, _, table := w.Finish(); len(table.Blocks) != 3 || table.Blocks[1].First != "b" {
		t.Fatalf("blocks: %+v", table.Blocks)
	}
}

// With a separator of 6 KiB for every 64 KiB, a table of 200 MiB would exceed MaxRoot, and the
// group's checkpoints would stop.
func TestLongCommonPrefixesKeepTheRootSmall(t *testing.T) {
	b := openStore(t)
	prefix, entry := "v1/"+strings.Repeat("&", 1000), strings.Repeat("x", 16<<10)
	var items []item
	for i := range 400 {
		items = append(items, item{fmt.Sprintf("%s%04d", prefix, i), entry})
	}
	root := &manifest.Root{Group: 3, Tables: []manifest.Table{putTable(t, b, 3, 1, items...)}}
	encoded, err := root.Tables[0].MarshalJSON()
	if size := root.Tables[0].Size(); err != nil || uint64(len(encoded)) > size/256 {
		t.Errorf("a table of %d bytes takes %d in the root: %v", size, len(encoded), err)
	}
	var got []item
	err = manifest.Each(t.Context(), b, root, func(name string, entry []byte) error {
		got = append(got, item{name, string(entry)})
		return nil
	})
	if err != nil || !slices.Equal(got, items) {
		t.Errorf("%d of %d entries, or other ones: %v", len(got), len(items), err)
	}
}
