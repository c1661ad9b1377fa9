package index_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

const dir = "data/index"

func open(t testing.TB, o index.Options) *index.Store {
	t.Helper()
	if o.Dir == "" {
		o.Dir = dir
	}
	s := index.New(o)
	t.Cleanup(s.Close)
	return s
}

func newDisk(t testing.TB) *faultfs.FS {
	t.Helper()
	disk := faultfs.New()
	if err := errors.Join(disk.MkdirAll("data"), disk.SyncDir(".")); err != nil {
		t.Fatal(err)
	}
	return disk
}

func key(i int) []byte   { return fmt.Appendf(nil, "key%08d", 2*i) }
func value(i int) []byte { return fmt.Appendf(nil, "%016x", uint64(i)*0x9e3779b97f4a7c15)[:i%17] }

func write(s *index.Store, rows int) (stream.Table, error) {
	return s.Write(rows, func(add func(key, value []byte) error) error {
		for i := range rows {
			if err := add(key(i), value(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

func mustWrite(t testing.TB, s *index.Store, rows int) stream.Table {
	t.Helper()
	table, err := write(s, rows)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// verify returns the table's error, and fails the test for any wrong row.
func verify(t *testing.T, table stream.Table, rows int) error {
	t.Helper()
	c, n := table.Scan(nil, nil), 0
	for k, v, ok := c.Next(); ok; k, v, ok = c.Next() {
		if string(k) != string(key(n)) || string(v) != string(value(n)) {
			t.Fatalf("row %d is %q: %q", n, k, v)
		}
		n++
	}
	if err := c.Close(); err != nil {
		return err
	}
	if n != rows {
		t.Fatalf("%d rows, want %d", n, rows)
	}
	for i := 0; i < rows; i += 1 + rows/50 {
		v, found, err := table.Get(key(i))
		if err != nil {
			return err
		}
		if !found || string(v) != string(value(i)) {
			t.Fatalf("%q is %q, %v", key(i), v, found)
		}
		if _, found, _ := table.Get(append(key(i), 0)); found {
			t.Fatalf("a key after %q is found", key(i))
		}
	}
	return nil
}

func TestATableSurvivesAPowerLoss(t *testing.T) {
	for _, rows := range []int{0, 1, 5000} {
		disk := newDisk(t)
		written := mustWrite(t, open(t, index.Options{FS: disk}), rows)
		table := open(t, index.Options{FS: disk.CrashClone(rand.New(rand.NewPCG(1, 0)))}).Open(written.ID(), written.Size())
		if err := errors.Join(verify(t, written, rows), verify(t, table, rows)); err != nil {
			t.Errorf("%d rows: %v", rows, err)
		}
	}
}

func TestScanKeepsItsBounds(t *testing.T) {
	c := mustWrite(t, open(t, index.Options{FS: newDisk(t)}), 5000).Scan(append(key(2999), 0), key(3002))
	var keys []string
	for k, _, ok := c.Next(); ok; k, _, ok = c.Next() {
		keys = append(keys, string(k))
	}
	if err := c.Close(); err != nil || !slices.Equal(keys, []string{string(key(3000)), string(key(3001))}) {
		t.Errorf("%q: %v", keys, err)
	}
}

// No flipped bit gives a wrong row. Only those in padding go unnoticed.
func TestDamageIsDetected(t *testing.T) {
	const rows = 40
	disk := newDisk(t)
	written := mustWrite(t, open(t, index.Options{FS: disk}), rows)
	name, detected := fmt.Sprintf("%s/%016x.sst", dir, written.ID()), int64(0)
	for offset := range written.Size() {
		damaged, told := disk.KillClone(), 0
		if err := damaged.FlipBit(name, offset, uint(offset%8)); err != nil {
			t.Fatal(err)
		}
		s := index.New(index.Options{FS: damaged, Dir: dir, Failed: func(error) { told++ }})
		table := s.Open(written.ID(), written.Size())
		if err := verify(t, table, rows); err != nil {
			detected++
			if told != 1 || table.Err() == nil {
				t.Fatalf("byte %d: told %d times of %v", offset, told, err)
			}
		}
		s.Close()
	}
	if detected < written.Size()*9/10 {
		t.Errorf("%d of %d flips were detected", detected, written.Size())
	}
	s := open(t, index.Options{FS: disk})
	if s.Open(written.ID()+1, 100).Err() == nil || s.Open(written.ID(), written.Size()+1).Err() == nil {
		t.Error("a missing table, or one of another size, has no error")
	}
}

func files(t *testing.T, disk vfs.FS) int {
	t.Helper()
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}

func TestOnlyUnreachableTablesAreDeleted(t *testing.T) {
	disk := newDisk(t)
	s := open(t, index.Options{FS: disk})
	kept, scanned := mustWrite(t, s, 10), mustWrite(t, s, 10).Scan(nil, nil)
	mustWrite(t, s, 10)
	runtime.GC()
	if err := s.Sweep(); err != nil || files(t, disk) != 2 {
		t.Fatalf("%d files: %v", files(t, disk), err)
	}
	if _, _, ok := scanned.Next(); !ok || scanned.Close() != nil {
		t.Error("the table of a cursor cannot be read")
	}
	restarted := open(t, index.Options{FS: disk})
	again := restarted.Open(kept.ID(), kept.Size())
	if err := errors.Join(restarted.Clean(), verify(t, again, 10)); err != nil || files(t, disk) != 1 {
		t.Errorf("%d files after a restart: %v", files(t, disk), err)
	}
}

func TestATableIsClosedAfterItsLastReader(t *testing.T) {
	for _, o := range []index.Options{{}, {MaxOpen: 4}, {Scratch: true}} {
		disk, released := newDisk(t), 0
		o.FS, o.Released = disk, func() { released++ }
		s := open(t, o)
		table := mustWrite(t, s, 5000)
		c, n := table.Scan(nil, nil), 0
		table.Release()
		if err := s.Sweep(); err != nil || s.OpenFiles() != 1 || released != 0 {
			t.Fatalf("%d open files during a scan, %d released: %v", s.OpenFiles(), released, err)
		}
		for _, _, ok := c.Next(); ok; _, _, ok = c.Next() {
			n++
		}
		if n != 5000 || s.OpenFiles() != 0 || released != 1 {
			t.Errorf("%d rows, then %d open files and %d released", n, s.OpenFiles(), released)
		}
		if err := s.Sweep(); err != nil || files(t, disk) != 0 {
			t.Errorf("%d files: %v", files(t, disk), err)
		}
		runtime.KeepAlive(table)
	}
}

func TestAReleasedTableOfAnEarlierProcessStaysUntilClean(t *testing.T) {
	disk := newDisk(t)
	written := mustWrite(t, open(t, index.Options{FS: disk}), 10)
	s := open(t, index.Options{FS: disk})
	for range 2 {
		table := s.Open(written.ID(), written.Size())
		err := verify(t, table, 10)
		table.Release()
		if err := errors.Join(err, s.Sweep()); err != nil || files(t, disk) != 1 {
			t.Fatalf("%d files: %v", files(t, disk), err)
		}
	}
	if err := s.Clean(); err != nil || files(t, disk) != 0 {
		t.Errorf("%d files after Clean: %v", files(t, disk), err)
	}
}

func TestOpenFilesAreLimited(t *testing.T) {
	s := open(t, index.Options{FS: newDisk(t), MaxOpen: 2})
	var tables []stream.Table
	for range 6 {
		tables = append(tables, mustWrite(t, s, 500))
	}
	for _, table := range tables {
		if err := verify(t, table, 500); err != nil || s.OpenFiles() != 2 {
			t.Errorf("%d open files: %v", s.OpenFiles(), err)
		}
	}
}

func TestAFullDiskLeavesNothing(t *testing.T) {
	disk := newDisk(t)
	s := open(t, index.Options{FS: disk})
	disk.SetFree(16 << 10)
	if _, err := write(s, 100_000); !errors.Is(err, syscall.ENOSPC) || files(t, disk) != 0 {
		t.Errorf("%d files: %v", files(t, disk), err)
	}
	if err := verify(t, mustWrite(t, s, 10), 10); err != nil {
		t.Error(err)
	}
}

func TestScratchTablesHaveNoName(t *testing.T) {
	disk := newDisk(t)
	if err := verify(t, mustWrite(t, open(t, index.Options{FS: disk, Scratch: true}), 100), 100); err != nil || files(t, disk) != 0 {
		t.Errorf("%d files: %v", files(t, disk), err)
	}
}

func TestCloseWaitsForReads(t *testing.T) {
	s := open(t, index.Options{FS: newDisk(t)})
	table := mustWrite(t, s, 5000)
	c, n := table.Scan(nil, nil), 0
	s.Close()
	for _, _, ok := c.Next(); ok; _, _, ok = c.Next() {
		n++
	}
	if _, _, err := table.Get(key(1)); n != 5000 || err == nil {
		t.Errorf("%d rows, and a later read gives %v", n, err)
	}
}

func TestATableKnowsTheSizeOfItsValues(t *testing.T) {
	const rows = 1000
	var want int64
	for i := range rows {
		want += int64(len(value(i)))
	}
	disk := newDisk(t)
	written := mustWrite(t, open(t, index.Options{FS: disk}), rows)
	opened := open(t, index.Options{FS: disk}).Open(written.ID(), written.Size())
	if written.ValueBytes() != want || opened.ValueBytes() != want {
		t.Errorf("%d bytes when written and %d when opened, want %d", written.ValueBytes(), opened.ValueBytes(), want)
	}
}
