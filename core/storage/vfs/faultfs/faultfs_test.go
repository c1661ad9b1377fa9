package faultfs_test

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

var errBroken = errors.New("broken")

func TestSyncedBytesSurviveEveryCrash(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", bytes.Repeat([]byte{1}, 3*faultfs.PageSize))
	must(t, f.Sync())
	must(t, m.SyncDir("d"))
	write(t, f, bytes.Repeat([]byte{2}, faultfs.PageSize), faultfs.PageSize)
	outcomes := map[string]bool{}
	for seed := range uint64(200) {
		got := read(t, m.CrashClone(rng(seed)), "d/a")
		if !bytes.Equal(got[:faultfs.PageSize], bytes.Repeat([]byte{1}, faultfs.PageSize)) {
			t.Fatal("a synced page changed")
		}
		outcomes[shape(got[faultfs.PageSize:2*faultfs.PageSize])] = true
	}
	for _, want := range []string{"old", "new", "new-old", "old-new"} {
		if !outcomes[want] {
			t.Errorf("no crash of 200 left the page %s", want)
		}
	}
}

// shape names which part of a page carries the new bytes.
func shape(page []byte) string {
	first, last := page[0] == 2, page[len(page)-1] == 2
	switch {
	case first && last:
		return "new"
	case first:
		return "new-old"
	case last:
		return "old-new"
	}
	return "old"
}

func TestUnsyncedDirectoryEntriesMayVanish(t *testing.T) {
	m := faultfs.New()
	must(t, create(t, m, "d/a", []byte("a")).Sync())
	must(t, m.SyncDir("d"))
	must(t, m.Rename("d/a", "d/b"))
	var before, after int
	for seed := range uint64(50) {
		clone := m.CrashClone(rng(seed))
		_, errA := clone.Stat("d/a")
		_, errB := clone.Stat("d/b")
		switch {
		case errA == nil && errors.Is(errB, fs.ErrNotExist):
			before++
		case errB == nil && errors.Is(errA, fs.ErrNotExist):
			after++
		default:
			t.Fatalf("a rename was torn apart: %v, %v", errA, errB)
		}
	}
	if before == 0 || after == 0 {
		t.Fatalf("rename kept %d times, undone %d times", after, before)
	}
}

func TestCrashIsRepeatable(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", make([]byte, 9000))
	must(t, f.Sync())
	must(t, m.SyncDir("d"))
	write(t, f, bytes.Repeat([]byte{7}, 9000), 0)
	one, two := m.CrashClone(rng(3)), m.CrashClone(rng(3))
	if !bytes.Equal(read(t, one, "d/a"), read(t, two, "d/a")) {
		t.Fatal("one seed gave two outcomes")
	}
}

func TestRules(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", nil)
	m.Inject(faultfs.Rule{Op: faultfs.OpWrite, Match: "a", Nth: 2, Short: 3, Err: errBroken})
	m.Inject(faultfs.Rule{Op: faultfs.OpSync, Err: errBroken})
	write(t, f, []byte("first"), 0)
	if n, err := f.WriteAt([]byte("SECOND"), 0); n != 3 || !errors.Is(err, errBroken) {
		t.Fatalf("short write = %d, %v", n, err)
	}
	if got := read(t, m, "d/a"); string(got) != "SECst" {
		t.Fatalf("file holds %q", got)
	}
	if err := f.Sync(); !errors.Is(err, errBroken) {
		t.Fatalf("Sync: %v", err)
	}
	m.ClearRules()
	must(t, f.Sync())
	if got := m.Count(faultfs.OpSync); got != 2 {
		t.Fatalf("counted %d syncs", got)
	}
}

func TestAFailedSyncLeavesPagesReadableAndClean(t *testing.T) {
	m, page := faultfs.New(), bytes.Repeat([]byte{1}, faultfs.PageSize)
	f := create(t, m, "d/a", bytes.Repeat(page, 2))
	must(t, m.SyncDir("d"))
	m.Inject(faultfs.Rule{Op: faultfs.OpSync, Err: errBroken})
	if err := f.Sync(); !errors.Is(err, errBroken) {
		t.Fatalf("Sync: %v", err)
	}
	m = m.KillClone()
	f, err := m.OpenReadWrite("d/a")
	must(t, err)
	write(t, f, page[:1], faultfs.PageSize)
	must(t, f.Sync())
	if !bytes.Equal(read(t, m, "d/a"), bytes.Repeat(page, 2)) {
		t.Error("the cache has lost a page")
	}
	if !bytes.Equal(read(t, m.CrashClone(rng(1)), "d/a"), append(make([]byte, faultfs.PageSize), page...)) {
		t.Error("the disk should have only the page that was written again")
	}
}

func TestFullDiskAndSpaceBack(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", make([]byte, faultfs.PageSize))
	m.SetFree(faultfs.PageSize)
	if free, err := m.Free("d"); err != nil || free != faultfs.PageSize {
		t.Fatalf("Free = %d, %v", free, err)
	}
	n, err := f.WriteAt(make([]byte, 2*faultfs.PageSize), faultfs.PageSize)
	if n != faultfs.PageSize || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("WriteAt = %d, %v", n, err)
	}
	must(t, m.Remove("d/a"))
	if free, _ := m.Free("d"); free != 0 {
		t.Fatalf("%d bytes are free while the removed file is open", free)
	}
	must(t, f.Close())
	create(t, m, "d/b", make([]byte, 2*faultfs.PageSize))
}

func TestAFailedSyncMayWriteAPartAndTheRestCanBeEvicted(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", []byte("old old"))
	must(t, errors.Join(f.Sync(), m.SyncDir("d")))
	write(t, f, []byte("new new"), 0)
	m.Inject(faultfs.Rule{Op: faultfs.OpSync, Nth: 1, Short: 3, Err: errBroken})
	if err := f.Sync(); !errors.Is(err, errBroken) {
		t.Fatalf("Sync: %v", err)
	}
	must(t, f.Sync())
	wantOutcomes(t, m, "d/a=new old")
	create(t, m, "d/b", []byte("dirty"))
	before := tree(t, m, "d")
	m.Evict()
	if after := tree(t, m, "d"); before != "d/a=new new d/b=dirty" || after != "d/a=new old d/b=dirty" {
		t.Errorf("before the eviction: %s; after it: %s", before, after)
	}
}

func TestEachOpenFileReportsAFailedSyncOnce(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", []byte("lost"))
	earlier, err := m.Open("d/a")
	must(t, err)
	f.(*faultfs.File).FailSync(0)
	later, err := m.Open("d/a")
	must(t, err)
	if err := earlier.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Sync: %v", err)
	}
	must(t, errors.Join(f.Sync(), earlier.Sync(), later.Sync()))
}

// Each case begins with the durable files d/a and d/e/f, and lists all that a crash can leave below
// d.
func TestWhatACrashLeaves(t *testing.T) {
	for name, test := range map[string]struct {
		do   func(*testing.T, *faultfs.FS)
		want []string
	}{
		"a new directory needs a sync of its parent": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.MkdirAll("d/n"), vfs.ReplaceFile(m, "d/n/x", []byte("3"))))
		}, []string{"d/a=1 d/e/f=2", "d/a=1 d/e/f=2 d/n/x=3"}},
		"MakeDir syncs all parents": {func(t *testing.T, m *faultfs.FS) {
			must(t, vfs.MakeDir(m, "d/n/m"))
		}, []string{"d/a=1 d/e/f=2 d/n/m/"}},
		"a removed directory comes back, perhaps with its files": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.Remove("d/e/f"), m.Remove("d/e")))
		}, []string{"d/a=1", "d/a=1 d/e/", "d/a=1 d/e/f=2"}},
		"a sync of the parent removes a directory": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.Remove("d/e/f"), m.Remove("d/e"), m.SyncDir("d")))
		}, []string{"d/a=1"}},
		"a directory that is made again is another one": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.Remove("d/e/f"), m.Remove("d/e"), m.MkdirAll("d/e"), m.SyncDir("d/e")))
		}, []string{"d/a=1", "d/a=1 d/e/", "d/a=1 d/e/f=2"}},
		"changes of different names have no order": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.Remove("d/a"), m.Rename("d/e", "d/g")))
		}, []string{"d/a=1 d/e/f=2", "d/a=1 d/g/f=2", "d/e/f=2", "d/g/f=2"}},
		"a renamed file keeps exactly one name": {func(t *testing.T, m *faultfs.FS) {
			must(t, errors.Join(m.Rename("d/a", "d/b"), m.Rename("d/b", "d/c"), m.MkdirAll("d/a")))
		}, []string{"d/a=1 d/e/f=2", "d/b=1 d/e/f=2", "d/c=1 d/e/f=2", "d/a/ d/b=1 d/e/f=2", "d/a/ d/c=1 d/e/f=2"}},
		"Create empties a file in place": {func(t *testing.T, m *faultfs.FS) {
			create(t, m, "d/a", []byte("3"))
			must(t, m.SyncDir("d"))
		}, []string{"d/a=1 d/e/f=2", "d/a= d/e/f=2", "d/a=\x00 d/e/f=2", "d/a=3 d/e/f=2"}},
		"truncated bytes stay away after a sync": {func(t *testing.T, m *faultfs.FS) {
			f := create(t, m, "d/a", nil)
			must(t, errors.Join(f.Truncate(1), f.Sync()))
		}, []string{"d/a=\x00 d/e/f=2"}},
		"an overwritten version may have reached the disk": {func(t *testing.T, m *faultfs.FS) {
			f, err := m.OpenReadWrite("d/a")
			must(t, err)
			write(t, f, []byte("3"), 0)
			write(t, f, []byte("4"), 0)
		}, []string{"d/a=1 d/e/f=2", "d/a=3 d/e/f=2", "d/a=4 d/e/f=2"}},
	} {
		t.Run(name, func(t *testing.T) {
			m := faultfs.New()
			must(t, errors.Join(vfs.MakeDir(m, "d/e"), vfs.ReplaceFile(m, "d/a", []byte("1")), vfs.ReplaceFile(m, "d/e/f", []byte("2"))))
			test.do(t, m)
			wantOutcomes(t, m, test.want...)
			wantOutcomes(t, m.KillClone(), test.want...)
		})
	}
}

func TestAFileMayHaveGrownInPart(t *testing.T) {
	m := faultfs.New()
	create(t, m, "d/a", make([]byte, 2*faultfs.PageSize+1))
	must(t, m.SyncDir("d"))
	sizes := map[int]bool{}
	for seed := range uint64(100) {
		sizes[len(read(t, m.CrashClone(rng(seed)), "d/a"))] = true
	}
	if !sizes[0] || !sizes[faultfs.PageSize] || !sizes[2*faultfs.PageSize+1] {
		t.Errorf("the sizes are %v", sizes)
	}
}

func TestWhatNeedsSpace(t *testing.T) {
	m := faultfs.New()
	f := create(t, m, "d/a", []byte("a"))
	must(t, errors.Join(f.Truncate(3*faultfs.PageSize), create(t, m, "d/b", nil).Close(), create(t, m, "d/c", nil).Close()))
	m.SetFree(0)
	for name, err := range map[string]error{
		"a new file":          second(m.Create("d/new")),
		"a new lock":          second(m.Lock("d/new")),
		"a new directory":     m.MkdirAll("d/new"),
		"a new name":          m.Rename("d/a", "d/new"),
		"a write into a hole": second(f.WriteAt([]byte{1}, faultfs.PageSize)),
		"allocating a hole":   f.Allocate(2 * faultfs.PageSize),
	} {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: %v", name, err)
		}
	}
	must(t, errors.Join(second(m.Create("d/b")), second(m.Lock("d/b")), m.MkdirAll("d"), m.Rename("d/b", "d/c")))
	must(t, errors.Join(second(f.WriteAt([]byte{1}, 1)), f.Truncate(9*faultfs.PageSize), f.Sync(), m.SyncDir("d")))
	must(t, f.Truncate(0))
	if free, _ := m.Free("d"); free != faultfs.PageSize {
		t.Errorf("one written page has freed %d bytes", free)
	}
}

func second[T any](_ T, err error) error { return err }

// wantOutcomes checks that crashes leave each of these trees below d, and no other.
func wantOutcomes(t *testing.T, m *faultfs.FS, want ...string) {
	t.Helper()
	seen := map[string]bool{}
	for seed := range uint64(200) {
		seen[tree(t, m.CrashClone(rng(seed)), "d")] = true
	}
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("crashes leave %q, want %q", got, want)
	}
}

// tree describes the files and the empty directories below a name.
func tree(t *testing.T, m *faultfs.FS, name string) string {
	t.Helper()
	names, err := m.List(name)
	if errors.Is(err, syscall.ENOTDIR) {
		return name + "=" + string(read(t, m, name))
	}
	must(t, err)
	if len(names) == 0 {
		return name + "/"
	}
	for i, inner := range names {
		names[i] = tree(t, m, name+"/"+inner)
	}
	return strings.Join(names, " ")
}

func TestFlipBit(t *testing.T) {
	m := faultfs.New()
	create(t, m, "d/a", []byte{0, 0})
	must(t, m.FlipBit("d/a", 1, 3))
	if got := read(t, m, "d/a"); !bytes.Equal(got, []byte{0, 8}) {
		t.Fatalf("file holds %v", got)
	}
	if err := m.FlipBit("d/a", 2, 0); err == nil {
		t.Fatal("flipped a bit beyond the end")
	}
}

func TestKillKeepsWhatWasWritten(t *testing.T) {
	m := faultfs.New()
	create(t, m, "d/a", []byte("unsynced"))
	if got := read(t, m.KillClone(), "d/a"); string(got) != "unsynced" {
		t.Fatalf("file holds %q", got)
	}
}

func TestLockIsGivenBackByACrash(t *testing.T) {
	m := faultfs.New()
	_, err := m.Lock("LOCK")
	must(t, err)
	if _, err := m.Lock("LOCK"); !errors.Is(err, vfs.ErrLocked) {
		t.Fatalf("second Lock: %v", err)
	}
	_, err = m.CrashClone(rng(1)).Lock("LOCK")
	must(t, err)
}

func create(t *testing.T, m *faultfs.FS, name string, content []byte) vfs.File {
	t.Helper()
	must(t, vfs.MakeDir(m, "d"))
	f, err := m.Create(name)
	must(t, err)
	write(t, f, content, 0)
	return f
}

func write(t *testing.T, f vfs.File, p []byte, off int64) {
	t.Helper()
	_, err := f.WriteAt(p, off)
	must(t, err)
}

func read(t *testing.T, m *faultfs.FS, name string) []byte {
	t.Helper()
	f, err := m.Open(name)
	must(t, err)
	size, err := f.Size()
	must(t, err)
	p := make([]byte, size)
	_, err = f.ReadAt(p, 0)
	must(t, err)
	return p
}

func rng(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
