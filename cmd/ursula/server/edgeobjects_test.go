package server

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
)

// answering is a bucket whose reads all end in the same way.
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

// Close implements node.Objects.
func (answering) Close() {}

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

// TestCopiesLeaveNothingBehind keeps copies in a file that no directory has.
func TestCopiesLeaveNothingBehind(t *testing.T) {
	dir := t.TempDir()
	files, err := newUnnamed(System().FS, dir)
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
