package dirstore_test

import (
	"os"
	"path/filepath"
	"testing"

	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
)

func TestARemovedDirectoryIsCreatedAgainOnRequest(t *testing.T) {
	dir := t.TempDir()
	store, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	put := func(key string, works bool) {
		t.Helper()
		if err := store.Put(t.Context(), key, []byte("x")); (err == nil) != works {
			t.Fatalf("Put of %s = %v", key, err)
		}
	}
	remove := func(name string) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	put("a/1.cold", true)
	put("b/1.cold", true)
	remove("a")
	put("a/1.cold", false)
	store.ForgetDirectories()
	put("a/1.cold", true)

	remove("a")
	remove("b")
	store.ForgetDirectories()
	put("a/1.cold", false) // its volume may not be mounted
}
