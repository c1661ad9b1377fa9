package index_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/base/pacer/pacertest"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// filterRows is the most rows that get Pebble's filter, and whose hashes stay in memory.
const filterRows = 1 << 18

// writeUnsized writes a table without announcing its rows, and calls end after the last one.
func writeUnsized(s *index.Store, rows int, end func() error) (stream.Table, error) {
	return s.Write(stream.UnknownRows, func(add func(key, value []byte) error) error {
		for i := range rows {
			if err := add(key(i), value(i)); err != nil {
				return err
			}
		}
		return end()
	})
}

func TestATableOfUnknownSizeEqualsOneOfKnownSize(t *testing.T) {
	testtier.Slow(t)
	for _, rows := range []int{0, 100, filterRows, 2*filterRows + 1} {
		disk := newDisk(t)
		s := open(t, index.Options{FS: disk})
		unsized, err := writeUnsized(s, rows, func() error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		got, err := vfs.ReadFile(disk, fmt.Sprintf("%s/%016x.sst", dir, unsized.ID()), 1<<30)
		sized := mustWrite(t, s, rows)
		want, _ := vfs.ReadFile(disk, fmt.Sprintf("%s/%016x.sst", dir, sized.ID()), 1<<30)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d rows: the files differ, with %d and %d bytes: %v", rows, len(got), len(want), err)
		}
		if names, _ := disk.List(dir); len(names) != 2 {
			t.Errorf("%d rows: the directory has %v", rows, names)
		}
		unsized.Release()
	}
}

func TestATableOfUnknownSizeLeavesNothingAfterAFailure(t *testing.T) {
	testtier.Slow(t)
	for name, fail := range map[string]func(*faultfs.FS) error{
		"the input ends": func(*faultfs.FS) error { return errors.New("cancelled") },
		"the hashes cannot be read": func(disk *faultfs.FS) error {
			disk.Inject(faultfs.Rule{Op: faultfs.OpRead, Err: syscall.EIO, Nth: 1})
			return nil
		},
	} {
		disk := newDisk(t)
		disk.SetFree(1 << 30)
		if _, err := writeUnsized(open(t, index.Options{FS: disk}), filterRows+1, func() error { return fail(disk) }); err == nil {
			t.Errorf("%s: the table was written", name)
		}
		names, _ := disk.List(dir)
		if free, _ := disk.Free(dir); len(names) > 0 || free != 1<<30 {
			t.Errorf("%s: the directory has %v, and %d bytes are free", name, names, free)
		}
	}
}

func TestATableOfUnknownSizeIsPacedHoweverLongItTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobRows = 1 << 18
		p := pacer.New(0)
		pacertest.Load(t, p, 1)
		var paused []bool
		_, err := open(t, index.Options{FS: newDisk(t), Pacer: p}).Write(stream.UnknownRows, func(add func(key, value []byte) error) (err error) {
			time.Sleep(pacer.MaxDelay)
			for i := 0; i < jobRows+2 && err == nil; i++ {
				if i%jobRows != 1 {
					err = add(key(i), nil)
					continue
				}
				time.Sleep(time.Millisecond) // uses up the job's time slice
				began := time.Now()
				err = add(key(i), nil)
				paused = append(paused, time.Since(began) > 0)
			}
			return err
		})
		if want := []bool{false, true}; err != nil || !slices.Equal(paused, want) {
			t.Errorf("the overdue job and the next one paused: %v, want %v: %v", paused, want, err)
		}
	})
}
