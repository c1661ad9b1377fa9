package index_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const _ = testtier.RaceSkipsSlow

const salvageRows = 600

func salvageKey(i int) []byte { return fmt.Appendf(nil, "n%06d", i) }

// salvageValue is about 100 bytes. Those in every other third of the table cannot be compressed.
func salvageValue(i int) []byte {
	value := bytes.Repeat(salvageKey(i), 14)
	if i/200%2 == 1 {
		_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value)
	}
	return value
}

// salvageDisk returns a disk with one table.
func salvageDisk(t *testing.T) (disk *faultfs.FS, id uint64, file string, size int64) {
	t.Helper()
	disk = faultfs.New()
	s := index.New(index.Options{FS: disk, Dir: "index"})
	defer s.Close()
	table, err := s.Write(salvageRows, func(add func(key, value []byte) error) (err error) {
		for i := range salvageRows {
			err = errors.Join(err, add(salvageKey(i), salvageValue(i)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return disk, table.ID(), fmt.Sprintf("index/%016x.sst", table.ID()), table.Size()
}

// salvage returns how many rows are lost. They must be in the gaps, and the others intact.
func salvage(t *testing.T, disk *faultfs.FS, id uint64, correct bool) (lost int) {
	t.Helper()
	from, into := index.New(index.Options{FS: disk, Dir: "index"}), index.New(index.Options{FS: faultfs.New(), Dir: "new"})
	defer into.Close()
	r, err := from.Salvage(id, correct, into)
	if err != nil {
		t.Fatal(err)
	}
	for i := range salvageRows {
		key := salvageKey(i)
		value, found, err := r.Table.Get(key)
		inGap := slices.ContainsFunc(r.Gaps, func(g stream.Gap) bool {
			return bytes.Compare(key, g.After) > 0 && (g.Before == nil || bytes.Compare(key, g.Before) < 0)
		})
		if err != nil || found == inGap || found && !bytes.Equal(value, salvageValue(i)) || r.MayHave != nil && !r.MayHave(key) {
			t.Fatalf("row %d: %q, %v; the gaps are %q", i, value, err, r.Gaps)
		}
		if !found {
			lost++
		}
	}
	return lost
}

// rowsInBlock bounds the rows in a block of 4 KiB.
const rowsInBlock = 45

func TestSalvageUndoesAFlippedBitAnywhere(t *testing.T) {
	testtier.Slow(t)
	intact, id, file, size := salvageDisk(t)
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 90 {
		// The metadata is at the end.
		disk, at := intact.KillClone(), size-1-random.Int64N([]int64{size, 2000, 60}[i%3])
		if err := disk.FlipBit(file, at, random.UintN(8)); err != nil {
			t.Fatal(err)
		}
		if with, without := salvage(t, disk, id, true), salvage(t, disk, id, false); with > 0 || without > rowsInBlock {
			t.Errorf("a bit at %d of %d costs %d rows, and %d without its correction", at, size, with, without)
		}
	}
}

func TestSalvageFindsBlocksWithoutTheMetadata(t *testing.T) {
	intact, id, file, size := salvageDisk(t)
	for at := int64(0); at < size-2000; at += size / 12 {
		disk := intact.KillClone()
		f, _ := disk.OpenReadWrite(file)
		if _, err := f.WriteAt(bytes.Repeat([]byte{0xff}, 20), at); errors.Join(err, f.Truncate(size-100)) != nil {
			t.Fatal(err)
		}
		if lost := salvage(t, disk, id, true); lost == 0 || lost > 2*rowsInBlock {
			t.Errorf("20 bytes at %d of %d cost %d rows", at, size, lost)
		}
	}
	if err := intact.Remove(file); err != nil || salvage(t, intact, id, true) != salvageRows {
		t.Errorf("a missing table has rows: %v", err)
	}
}

func TestSalvageStopsAtAReadError(t *testing.T) {
	intact, id, _, _ := salvageDisk(t)
	into := index.New(index.Options{FS: faultfs.New(), Dir: "new"})
	defer into.Close()
	for n := 1; ; n++ {
		disk := intact.KillClone()
		disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Nth: n, Err: syscall.EIO})
		_, err := index.New(index.Options{FS: disk, Dir: "index"}).Salvage(id, true, into)
		if n > 1 && disk.Faults() == 0 {
			return
		}
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("read %d has failed: %v", n, err)
		}
	}
}

func TestATableSurvivesAFailedRead(t *testing.T) {
	disk, id, _, size := salvageDisk(t)
	s := index.New(index.Options{FS: disk, Dir: "index"})
	defer s.Close()
	table := s.Open(id, size)
	disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Nth: 1, Err: syscall.EIO})
	if _, found, err := table.Get(salvageKey(7)); !found || err != nil || disk.Faults() != 1 {
		t.Errorf("found %v after %d failed reads: %v", found, disk.Faults(), err)
	}
	disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Err: syscall.EIO})
	if _, _, err := table.Get(salvageKey(500)); !errors.Is(err, syscall.EIO) {
		t.Errorf("the error does not say that the disk has failed: %v", err)
	}
}
