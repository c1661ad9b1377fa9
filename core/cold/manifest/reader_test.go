package manifest_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

func TestLookup(t *testing.T) {
	b := openStore(t)
	root, want := layers(t, b)
	w := manifest.NewWriter(b, store, 3)
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if err := w.Write(t.Context(), *root); err != nil {
		t.Fatal(err)
	}
	r := manifest.NewReader(b, b, store)
	for _, name := range []string{name(0), name(1), name(3), name(499), name(500), name(700), name(999), "v1/zzz", "a", "z"} {
		entry, _, err := r.Lookup(t.Context(), 3, 3, name)
		if string(entry) != want[name] || (want[name] == "") != errors.Is(err, manifest.ErrNoEntry) {
			t.Errorf("%s is %q, want %q: %v", name, entry, want[name], err)
		}
	}
	if err := b.Delete(t.Context(), "g00003/0000000000000001.cold"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Lookup(t.Context(), 3, 3, name(999)); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("without the object, Lookup = %v", err)
	}
	if entry, _, err := r.Lookup(t.Context(), 3, 3, "v1/zzz"); err != nil || string(entry) != "new" {
		t.Errorf("a name in a newer table is %q, %v", entry, err)
	}
}

// counting counts the roots that are read.
type counting struct {
	objstore.Conditional
	reads atomic.Int64
}

func (c *counting) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	c.reads.Add(1)
	return c.Conditional.Read(ctx, key, limit)
}

// TestReadersRenewTheRootOnce lets many readers find that the object of their root is gone.
func TestReadersRenewTheRootOnce(t *testing.T) {
	b := &counting{Conditional: openStore(t)}
	w := manifest.NewWriter(b, store, 3)
	if _, err := w.Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	write := func(object uint64, entry string) {
		root := manifest.Root{Applied: object, Tables: []manifest.Table{putTable(t, b, 3, object, item{"v1/a", entry})}}
		if err := w.Write(t.Context(), root); err != nil {
			t.Fatal(err)
		}
	}
	r := manifest.NewReader(b, b, store)
	write(1, "old")
	if entry, _, err := r.Lookup(t.Context(), 3, 3, "v1/a"); err != nil || string(entry) != "old" {
		t.Fatalf("entry is %q, %v", entry, err)
	}
	write(2, "new")
	if err := b.Delete(t.Context(), "g00003/0000000000000001.cold"); err != nil {
		t.Fatal(err)
	}
	b.reads.Store(0)
	var readers sync.WaitGroup
	for range 20 {
		readers.Go(func() {
			if entry, root, err := r.Lookup(t.Context(), 3, 3, "v1/a"); err != nil || string(entry) != "new" || root.Applied != 2 {
				t.Errorf("entry is %q, %v", entry, err)
			}
		})
	}
	readers.Wait()
	if n := b.reads.Load(); n != 1 {
		t.Errorf("the root was read %d times", n)
	}
}
