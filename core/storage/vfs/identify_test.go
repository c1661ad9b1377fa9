package vfs_test

import (
	"path/filepath"
	"testing"
	"time"

	"ursula/core/storage/vfs"
)

func TestIdentifyTellsAFileFromItsSuccessors(t *testing.T) {
	files, name := vfs.OS{}, filepath.Join(t.TempDir(), "file")
	seen := make(map[string]bool)
	for range 4 {
		if err := vfs.ReplaceFile(files, name, []byte("same")); err != nil {
			t.Fatal(err)
		}
		id, err := files.Identify(name)
		if id == "" && err == nil {
			t.Skip("the file system of the temporary directory has no birth times")
		}
		if err != nil || seen[id] {
			t.Fatalf("a new file is %q, %v, after %v", id, err, seen)
		}
		seen[id] = true
		if err := files.Rename(name, name+".moved"); err != nil {
			t.Fatal(err)
		}
		if moved, err := files.Identify(name + ".moved"); moved != id {
			t.Fatalf("a rename has changed %q to %q, %v", id, moved, err)
		}
		time.Sleep(20 * time.Millisecond) // birth times are as coarse as the kernel's tick
	}
}
