package index_test

import (
	"os"
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
)

// A later version of Pebble must read the tables that are on disks.
func TestAStoredTableIsRead(t *testing.T) {
	info, err := os.Stat("testdata/0000000000000001.sst")
	if err != nil {
		t.Fatal(err)
	}
	if err := verify(t, open(t, index.Options{FS: vfs.OS{}, Dir: "testdata"}).Open(1, info.Size()), 500); err != nil {
		t.Error(err)
	}
}
