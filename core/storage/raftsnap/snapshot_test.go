package raftsnap_test

import (
	"bytes"
	"errors"
	"flag"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs/faultfs"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden file")

const (
	first  = "00000000000000000001"
	second = "00000000000000000002"
	third  = "00000000000000000003"
)

// Sizes around the ends of blocks, which hold 256 KiB.
func TestWhatIsWrittenIsRead(t *testing.T) {
	s := open(t, faultfs.New())
	for i, n := range []int{0, 1, 256<<10 - 1, 256 << 10, 256<<10 + 1, 3 << 18, 1_000_001} {
		order := uint64(i + 1)
		data := content(order, n)
		mustWrite(t, s, order, "described", data)
		wantSnapshot(t, s, list(t, s)[0], "described", data)
	}
}

func TestOnlyTheNewestStays(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	for order := range uint64(3) {
		mustWrite(t, s, order+1, "", content(order+1, 1000))
	}
	if got := list(t, raftsnap.OpenReadOnly(disk, dir)); !slices.Equal(got, []string{third}) {
		t.Errorf("List() = %v", got)
	}
	if want := int64(1000); s.Size() < want || s.Size() > 2*want {
		t.Errorf("Size() = %d", s.Size())
	}
	if _, _, _, err := s.Open(second); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opening a pruned snapshot: %v", err)
	}
}

// A snapshot may be open when a newer one takes its place.
func TestAnOpenSnapshotSurvivesANewerOne(t *testing.T) {
	s := open(t, faultfs.New())
	mustWrite(t, s, 1, "one", content(1, 600_000))
	_, _, r, err := s.Open(first)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	mustWrite(t, s, 2, "two", content(2, 10))
	var got bytes.Buffer
	if _, err := got.ReadFrom(r); err != nil || !bytes.Equal(got.Bytes(), content(1, 600_000)) {
		t.Errorf("read %d bytes, %v", got.Len(), err)
	}
}

func TestAbortLeavesNothing(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	w, err := s.Create(1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content(1, 400_000)); err != nil {
		t.Fatal(err)
	}
	if err := w.Abort(); err != nil {
		t.Fatal(err)
	}
	if names, err := disk.List(dir); err != nil || len(names) > 0 {
		t.Errorf("left: %v, %v", names, err)
	}
}

func TestADescriptionHasALimit(t *testing.T) {
	s := open(t, faultfs.New())
	if _, err := s.Create(1, make([]byte, 1<<20+1)); err == nil {
		t.Error("a description of more than 1 MiB was taken")
	}
	mustWrite(t, s, 1, strings.Repeat("d", 1<<20), nil)
	wantSnapshot(t, s, first, strings.Repeat("d", 1<<20), nil)
}

// The golden file pins version 1 of the format: header, two blocks, end.
func TestGoldenFile(t *testing.T) {
	const name = "testdata/v1.snap"
	disk := faultfs.New()
	s := open(t, disk)
	data := bytes.Repeat([]byte("0123456789abcdef"), (256<<10+16)/16)
	mustWrite(t, s, 1, `{"index":1}`, data)
	written := bytesOf(t, disk, dir+"/"+first+".snap")
	// Only what surrounds the payload is kept; the payload itself is a pattern.
	edges := slices.Concat(written[:64], written[len(written)-64:])
	if *rewrite {
		if err := os.WriteFile(name, edges, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(edges, want) {
		t.Errorf("the format has changed:\n%x\nwant\n%x", edges, want)
	}
}

func TestAStoreIsRemoved(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	mustWrite(t, s, 1, "described", content(1, 1000))
	if err := s.Remove(); err != nil {
		t.Fatal(err)
	}
	if names, err := disk.List(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left: %v, %v", names, err)
	}
	if len(list(t, open(t, disk))) != 0 {
		t.Error("a new store has an old snapshot")
	}
}

// A leader may send a snapshot with the index of one that the replica is writing.
func TestTwoWritersOfOneIDDoNotShareAFile(t *testing.T) {
	s := open(t, faultfs.New())
	own, err := s.Create(1, []byte("own"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := own.Write(content(1, 400_000)); err != nil {
		t.Fatal(err)
	}
	other, err := s.Create(1, []byte("other"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(own.Commit(), other.Abort()); err != nil {
		t.Error(err)
	}
	wantSnapshot(t, s, first, "own", content(1, 400_000))
}

// An unfinished snapshot may have deleted bytes, and a scrub takes a successful commit as proof
// that those are gone.
func TestACommitRemovesWhatAnAbortHasLeft(t *testing.T) {
	disk := faultfs.New()
	s := open(t, disk)
	w, err := s.Create(1, nil)
	if err != nil {
		t.Fatal(err)
	}
	disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Err: errBroken})
	if err := w.Abort(); !errors.Is(err, errBroken) {
		t.Fatalf("Abort: %v", err)
	}
	if err := write(s, 2, "", nil); !errors.Is(err, raftsnap.ErrLeftover) {
		t.Errorf("commit while the file cannot be removed: %v", err)
	}
	disk.ClearRules()
	mustWrite(t, s, 3, "", nil)
	if names, err := disk.List(dir); err != nil || len(names) != 1 {
		t.Errorf("left: %v, %v", names, err)
	}
}
