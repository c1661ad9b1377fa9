package stores

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/storage/vfs"
)

// answering is a store whose reads all end in the same way.
type answering struct {
	noObjects
	err   error
	reads *int
}

// Get implements objstore.Store.
func (a answering) Get(_ context.Context, _ string, dst []byte, _ int64) (int, error) {
	*a.reads++
	return len(dst), a.err
}

// TestAnEdgeSparesTheMembers reads from a store that has an object, lacks it, or fails.
func TestAnEdgeSparesTheMembers(t *testing.T) {
	for _, fault := range []error{nil, fmt.Errorf("get: %w", objstore.ErrNotFound), objstore.ErrUnavailable} {
		var asked, read int
		o := storeFirst{answering{reads: &asked}, answering{err: fault, reads: &read}}
		_, err := o.Get(t.Context(), "g00001/a.cold", make([]byte, 1), 0)
		if missing := errors.Is(fault, objstore.ErrNotFound); (asked == 1) != missing || !missing && !errors.Is(err, fault) {
			t.Errorf("after %v: %d reads from members, %v", fault, asked, err)
		}
	}
}

// hinted records the hints that reach a cache.
type hinted struct {
	noObjects
	hints *[]string
}

func (h hinted) note(hint string) { *h.hints = append(*h.hints, hint) }
func (h hinted) Forget(string)    { h.note("forget") }
func (h hinted) ReadAhead(bool) objstore.ReadAhead {
	h.note("ahead")
	return nil
}

// An edge reads its archive through a fallback. Without Forget, a damaged copy would fail every
// read until it is evicted.
func TestHintsReachTheCacheBehindAFallback(t *testing.T) {
	var hints []string
	store := &fallback{Store: hinted{hints: &hints}}
	objstore.Forget(store, "a")
	objstore.NewReadAhead(store, false)
	if got := fmt.Sprint(hints); got != "[forget ahead]" {
		t.Errorf("the cache got %s", got)
	}
}

// TestCopiesLeaveNothingBehind keeps copies in a file that no directory has.
func TestCopiesLeaveNothingBehind(t *testing.T) {
	dir := t.TempDir()
	files, err := newUnlinkedFS(vfs.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	cache, err := blockcache.Open(answering{reads: new(int)}, blockcache.Options{FS: files, Dir: dir, Disk: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer cache.Close()
	if names, err := files.List(dir); err != nil || len(names) > 0 {
		t.Errorf("%q, %v", names, err)
	}
	if _, err := files.file.WriteAt([]byte("copy"), 0); err != nil {
		t.Error(err)
	}
}

// TestEdgesReadColdObjectsOnly keeps the admin secret, which is in other objects, from edges.
func TestEdgesReadColdObjectsOnly(t *testing.T) {
	objects := readOnly{answering{reads: new(int)}}
	id := coldobject.ID{Group: 1, Object: 2}
	for key, allowed := range map[string]bool{id.Key(): true, id.PrivateKey(): false, "g00001/root.json": false} {
		if _, err := objects.Get(t.Context(), key, make([]byte, 1), 0); (err == nil) != allowed {
			t.Errorf("read %s: %v", key, err)
		}
		if _, err := objects.Stat(t.Context(), key); errors.Is(err, errPrivate) == allowed {
			t.Errorf("look at %s: %v", key, err)
		}
	}
}
