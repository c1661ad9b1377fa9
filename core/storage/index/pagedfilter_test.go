package index_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const pagedRows = 20_000

// writePaged returns a table with a paged filter and its file. The number of rows that Write is
// told is only an upper bound.
func writePaged(t *testing.T) (stream.Table, []byte) {
	disk := newDisk(t)
	table, err := open(t, index.Options{FS: disk}).Write(300_000, func(add func(key, value []byte) error) (err error) {
		for i := 0; i < pagedRows && err == nil; i++ {
			err = add(key(i), value(i))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	content, err := vfs.ReadFile(disk, fmt.Sprintf("%s/%016x.sst", dir, table.ID()), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return table, content
}

// reopen opens a copy of a table, with a block cache that holds nothing.
func reopen(t *testing.T, content []byte) (stream.Table, *faultfs.FS) {
	disk := newDisk(t)
	if err := disk.MkdirAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := vfs.ReplaceFile(disk, dir+"/0000000000000001.sst", content); err != nil {
		t.Fatal(err)
	}
	return open(t, index.Options{FS: disk, CacheBytes: 1}).Open(1, int64(len(content))), disk
}

func wantRows(t *testing.T, table stream.Table, step int) {
	t.Helper()
	for i := 0; i < pagedRows; i += step {
		if got, found, err := table.Get(key(i)); !found || err != nil || !bytes.Equal(got, value(i)) {
			t.Fatalf("row %d: %q, %t, %v", i, got, found, err)
		}
	}
}

func TestALargeTableAnswersAMissWithOneRead(t *testing.T) {
	written, content := writePaged(t)
	wantRows(t, written, 1)
	table, disk := reopen(t, content)
	const misses = 1000
	before := disk.Count(faultfs.OpRead)
	for i := range misses {
		if _, found, err := table.Get(append(key(20*i), '!')); found || err != nil {
			t.Fatalf("found %t, %v", found, err)
		}
	}
	if reads := disk.Count(faultfs.OpRead) - before; reads > misses*102/100 {
		t.Errorf("%d reads for %d misses", reads, misses)
	}
}

func TestADamagedFilterHidesNoRow(t *testing.T) {
	_, content := writePaged(t)
	pages := content[len(content)-300_000 : len(content)-10_000]
	copy(pages, pages[256:100_000]) // intact, but in the wrong place
	clear(pages[100_000:])
	table, _ := reopen(t, content)
	wantRows(t, table, 20)
}

// Another hash would make the filters of stored tables hide rows. It needs another name.
func TestThePagedFilterKeepsItsFormat(t *testing.T) {
	_, content := writePaged(t)
	const pages = 300_000/201 + 1
	var offset int
	name := content[bytes.LastIndex(content, []byte("ursula.PagedFilter@")):]
	if _, err := fmt.Sscanf(string(name), "ursula.PagedFilter@%d", &offset); err != nil {
		t.Fatal(err)
	}
	sum := crc32.NewIEEE()
	for page := range pages {
		sum.Write(content[offset+256*page:][:252])
	}
	if got := sum.Sum32(); got != 0x7c432a8 {
		t.Errorf("the bits have the checksum %#x", got)
	}
}
