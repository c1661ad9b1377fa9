package journal_test

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

var errBroken = errors.New("disk is broken")

// TestDamageStopsTheStart flips a bit in every eighth byte of every segment of
// a journal that was closed, one at a time.
func TestDamageStopsTheStart(t *testing.T) {
	fsys := faultfs.New()
	fill(t, fsys, 2, 30, 300)
	for _, name := range segments(t, fsys) {
		size, err := fsys.Stat(name)
		must(t, err)
		for offset := int64(0); offset < size; offset += 8 {
			must(t, fsys.FlipBit(name, offset, uint(offset/8%8)))
			expectCorruption(t, fsys, name, offset)
			must(t, fsys.FlipBit(name, offset, uint(offset/8%8)))
		}
	}
	must(t, open(t, fsys, 2).Close())
}

func expectCorruption(t *testing.T, fsys *faultfs.FS, name string, offset int64) {
	t.Helper()
	_, err := journal.Open(options(fsys, 2), ignore)
	var damage *journal.CorruptionError
	if !errors.As(err, &damage) {
		t.Fatalf("bit flipped at %s:%d: Open gave %v", name, offset, err)
	}
	if damage.File != name || damage.Offset > offset || !strings.Contains(err.Error(), "ursula ctl recover") {
		t.Fatalf("bit flipped at %s:%d: reported %v", name, offset, err)
	}
}

func TestMissingSegmentStopsTheStart(t *testing.T) {
	fsys := faultfs.New()
	fill(t, fsys, 1, 60, 400)
	all := segments(t, fsys)
	if len(all) < 3 {
		t.Fatalf("only %d segments", len(all))
	}
	must(t, fsys.Remove(all[1]))
	expectCorruption(t, fsys, all[2], 64)
}

// TestTornTailIsCut ends an unsealed segment in garbage, which is what a frame
// looks like that a power cut interrupted.
func TestTornTailIsCut(t *testing.T) {
	fsys := faultfs.New()
	j := open(t, fsys, 1)
	_, err := j.Writer(0).Append([]journal.Record{record(1, "kept")})
	must(t, err)
	name := segments(t, fsys)[0]
	f, err := fsys.OpenReadWrite(name)
	must(t, err)
	_, err = f.WriteAt(bytes.Repeat([]byte{0xa5}, 700), 64+32+24)
	must(t, err)
	crashed := fsys.KillClone()
	for range 2 {
		j, found := openAndCollect(t, crashed, 1)
		if len(found[1]) != 1 || found[1][0] != "kept" {
			t.Fatalf("found %q", found[1])
		}
		must(t, j.Close())
	}
	// The cut segment has a seal now: what was its tail is protected.
	must(t, crashed.FlipBit(name, 64+32+16, 0))
	expectCorruption(t, crashed, name, 64+32+16)
}

func TestFailedDiskEndsEverything(t *testing.T) {
	for _, rule := range []faultfs.Rule{
		{Op: faultfs.OpSync, Match: ".seg", Err: errBroken},
		{Op: faultfs.OpWrite, Match: ".seg", Err: errBroken},
		{Op: faultfs.OpWrite, Match: ".seg", Short: 40, Err: errBroken},
		{Op: faultfs.OpWrite, Match: ".seg", Short: 40, Err: syscall.ENOSPC},
	} {
		t.Run(fmt.Sprint(rule.Op, rule.Short, rule.Err), func(t *testing.T) { failDisk(t, rule) })
	}
}

func failDisk(t *testing.T, rule faultfs.Rule) {
	fsys := faultfs.New()
	o := options(fsys, 2)
	var fatal []error
	o.OnFatal = func(err error) { fatal = append(fatal, err) }
	j, err := journal.Open(o, ignore)
	must(t, err)
	eventually(func() bool { return len(j.Segments()) == 4 }) // the spares are ready
	_, err = j.Writer(0).Append([]journal.Record{record(0, "good")})
	must(t, err)
	fsys.Inject(rule)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := j.Writer(0).Append([]journal.Record{record(0, "bad")}); !errors.Is(err, rule.Err) {
				t.Errorf("Append on a broken disk: %v", err)
			}
		})
	}
	wg.Wait()
	fsys.ClearRules()
	for shard := range 2 {
		if _, err := j.Writer(shard).Append([]journal.Record{record(uint32(shard), "late")}); !errors.Is(err, rule.Err) {
			t.Errorf("Append after the failure: %v", err)
		}
	}
	must(t, j.Close())
	if len(fatal) != 1 || !errors.Is(fatal[0], rule.Err) {
		t.Fatalf("OnFatal got %v", fatal)
	}
	j, found := openAndCollect(t, fsys.KillClone(), 2)
	defer j.Close()
	if got := found[0]; len(got) == 0 || got[0] != "good" {
		t.Fatalf("found %q", got)
	}
	if len(found[1]) != 0 {
		t.Fatalf("a record appended after the failure is there: %q", found[1])
	}
}

func TestFullDiskIsKnownBeforeAWriteAndPasses(t *testing.T) {
	fsys := faultfs.New()
	o := options(fsys, 1)
	o.ReserveBytes = 2 << 10
	o.OnFatal = func(err error) { t.Errorf("OnFatal: %v", err) }
	j, err := journal.Open(o, ignore)
	must(t, err)
	defer j.Close()
	w := j.Writer(0)
	eventually(func() bool { return len(j.Segments()) == 2 })
	fsys.SetFree(0)
	var places []journal.Position
	for !j.Segments()[0].Closed { // on to the spare, which gets no successor
		places = append(places, appendBytes(t, w, 480)...)
	}
	eventually(func() bool { return w.Reserve(w.Limit()) != nil })
	for w.Reserve(500) == nil {
		places = append(places, appendBytes(t, w, 480)...)
	}
	if err := w.Reserve(500); !errors.Is(err, journal.ErrNoSpace) || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("Reserve: %v", err)
	}
	must(t, w.ReserveAccepted(500))
	for range 3 { // what was kept back serves appends that did not ask
		appendBytes(t, w, 480)
	}
	if _, err := w.Append([]journal.Record{record(1, string(make([]byte, 4<<10)))}); !errors.Is(err, journal.ErrNoSpace) {
		t.Fatalf("Append beyond the reserve: %v", err)
	}
	fsys.SetFree(64 << 10)
	eventually(func() bool { return w.Reserve(500) == nil })
	appendBytes(t, w, 4<<10)
	for _, p := range places {
		if _, err := j.ReadAt(p, nil); err != nil {
			t.Fatalf("a record from before is gone: %v", err)
		}
	}
}

// fillDisk appends until the writer is in its spare, which gets no successor.
func fillDisk(t *testing.T, fsys *faultfs.FS, j *journal.Journal, shard int) {
	t.Helper()
	w := j.Writer(shard)
	synctest.Wait()
	for first := w.Segment(); w.Segment() == first; synctest.Wait() {
		fsys.SetFree(0)
		appendBytes(t, w, 1000)
	}
	fsys.SetFree(0)
	if !j.Short() {
		t.Fatal("the disk does not count as full")
	}
}

func TestAnIdleJournalNoticesThatSpaceIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := faultfs.New()
		var notices atomic.Int64
		o := options(fsys, 1)
		o.OnSegment = func() { notices.Add(1) }
		j, err := journal.Open(o, ignore)
		must(t, err)
		defer j.Close()
		fillDisk(t, fsys, j, 0)
		before := notices.Load()
		time.Sleep(time.Minute)
		if !j.Short() || notices.Load() != before {
			t.Errorf("on a full disk: short %t, %d more notices", j.Short(), notices.Load()-before)
		}
		fsys.SetFree(-1)
		time.Sleep(2 * time.Second)
		if j.Short() {
			t.Error("the disk still counts as full")
		}
		must(t, j.Writer(0).Reserve(j.Writer(0).Limit()/2))
	})
}

// A full disk may also fail the creation of a name. A spare that is left behind would keep it full.
func TestASpareThatCannotBePublishedTakesNoSpace(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpSync, faultfs.OpRename, faultfs.OpSyncDir} {
		synctest.Test(t, func(t *testing.T) {
			fsys := faultfs.New()
			j := open(t, fsys, 1)
			defer j.Close()
			synctest.Wait()
			appendBytes(t, j.Writer(0), 10)
			fsys.Inject(faultfs.Rule{Op: op, Match: map[faultfs.Op]string{faultfs.OpSync: ".tmp"}[op], Err: syscall.ENOSPC})
			must(t, j.Roll())
			time.Sleep(time.Minute)
			fsys.ClearRules()
			time.Sleep(time.Minute)
			// The extra name is the lock file.
			if names, err := fsys.List(dir); err != nil || j.Short() || len(names) != len(j.Segments())+1 {
				t.Errorf("%s: short %t, %d files for %d segments, %v", op, j.Short(), len(names), len(j.Segments()), err)
			}
		})
	}
}

// After a crash the unused ends of the open segments are all the space that there is. However
// little accepted work has left of them, every shard must take some more, so that its groups can
// elect leaders.
func TestStartOnAFullDisk(t *testing.T) {
	for name, exhaust := range map[string]bool{"nearly empty segments": false, "exhausted segments": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fsys := faultfs.New()
				o := options(fsys, 2)
				o.SegmentBytes = 4 << 20
				j, err := journal.Open(o, ignore)
				must(t, err)
				for shard := range o.Shards {
					fillDisk(t, fsys, j, shard)
					for w := j.Writer(shard); exhaust && w.ReserveAccepted(20_000) == nil; {
						appendBytes(t, w, 19_000)
					}
				}
				for range 3 {
					fsys = fsys.KillClone()
					fsys.SetFree(0)
					must(t, j.Close())
					o.FS = fsys
					j, err = journal.Open(o, ignore)
					must(t, err)
					synctest.Wait()
					for shard := range o.Shards {
						if err := j.Writer(shard).Reserve(1100); !errors.Is(err, journal.ErrNoSpace) && exhaust {
							t.Errorf("new work: %v", err)
						}
						must(t, j.Writer(shard).ReserveAccepted(1100))
						appendBytes(t, j.Writer(shard), 1000)
					}
				}
				must(t, j.Close())
			})
		})
	}
}

func TestReleasingGivesSpaceBack(t *testing.T) {
	fsys := faultfs.New()
	j := open(t, fsys, 1)
	defer j.Close()
	w := j.Writer(0)
	fsys.SetFree(40 << 10)
	var places []journal.Position
	for {
		p, err := w.Append([]journal.Record{record(1, string(make([]byte, 480)))})
		if errors.Is(err, journal.ErrNoSpace) {
			break
		}
		must(t, err)
		places = append(places, p...)
	}
	j.Release(places...)
	eventually(func() bool { return w.Reserve(500) == nil })
	if _, err := j.ReadAt(places[0], nil); !errors.Is(err, journal.ErrReleased) {
		t.Fatalf("ReadAt of a removed segment: %v", err)
	}
}

// opening is a disk that calls a function before it opens a file.
type opening struct {
	*faultfs.FS
	before func(name string)
}

func (o *opening) Open(name string) (vfs.File, error) {
	o.before(name)
	return o.FS.Open(name)
}

// A segment of an earlier start is opened by its first reader. If it is removed just before
// that, its records were released, and nothing is damaged.
func TestASegmentLeavesBeforeItsFirstReader(t *testing.T) {
	disk := &opening{faultfs.New(), func(string) {}}
	fill(t, disk.FS, 1, 1, 10)
	var places []journal.Position
	j, err := journal.Open(options(disk, 1), func(_ journal.Record, p journal.Position) ([]journal.Position, error) {
		places = append(places, p)
		return nil, nil
	})
	must(t, err)
	defer j.Close()
	disk.before = func(name string) {
		j.Release(places...)
		eventually(func() bool { _, err := disk.Stat(name); return err != nil })
	}
	if _, err := j.ReadAt(places[0], nil); !errors.Is(err, journal.ErrReleased) {
		t.Errorf("ReadAt: %v", err)
	}
}

// TestRoomIsKeptForWhatFreesTheJournal fills a disk. What is left takes all live records once
// more, in any portions, and what KeepFree asks for. The journal goes on by itself when the
// first ones are released.
func TestRoomIsKeptForWhatFreesTheJournal(t *testing.T) {
	const keep = 100 << 10
	for _, portion := range []int{4000, 100_000} {
		fsys := faultfs.New()
		o := options(fsys, 1)
		o.SegmentBytes, o.KeepFree = 64<<10, func() int64 { return keep }
		fsys.SetFree(2 << 20)
		j, err := journal.Open(o, ignore)
		must(t, err)
		w := j.Writer(0)
		var places, copies []journal.Position
		for w.Reserve(5000) == nil {
			places = append(places, appendBytes(t, w, 4800)...)
		}
		_, live := j.Held()
		if free, err := fsys.Free(dir); err != nil || !j.Short() || free < live+keep || live < 500<<10 {
			t.Errorf("short: %v, %d bytes are free, %d live, %v", j.Short(), free, live, err)
		}
		for moved := portion; moved <= int(live); moved += portion {
			copies = append(copies, appendBytes(t, w, portion)...)
		}
		if free, err := fsys.Free(dir); err != nil || free < keep {
			t.Errorf("in portions of %d: %d bytes are free at last, %v", portion, free, err)
		}
		if err := w.Reserve(500); !errors.Is(err, journal.ErrNoSpace) {
			t.Errorf("Reserve: %v", err)
		}
		j.Release(places...)
		j.Release(copies...)
		eventually(func() bool { return !j.Short() })
		must(t, w.Reserve(500))
		must(t, j.Close())
	}
}

// Headroom stops new work only. Work that may free the disk goes on for longer than the reserve of
// one segment lasts.
func TestAcceptedWorkGoesOnWithinTheHeadroom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const headroom = 1 << 20
		fsys := faultfs.New()
		o := options(fsys, 1)
		o.SegmentBytes, o.KeepFree, o.Headroom = 64<<10, func() int64 { return 0 }, func() int64 { return headroom }
		fsys.SetFree(2 << 20)
		j, err := journal.Open(o, ignore)
		must(t, err)
		defer j.Close()
		w := j.Writer(0)
		fill := func(reserve func(int64) error) (records int) {
			for synctest.Wait(); reserve(1100) == nil; synctest.Wait() {
				records += len(appendBytes(t, w, 1000))
			}
			return records
		}
		fill(w.Reserve)
		if free, _ := fsys.Free(dir); free < headroom {
			t.Errorf("new work has left %d bytes", free)
		}
		accepted := fill(func(n int64) error {
			if w.Reserve(n) == nil {
				t.Fatal("new work is admitted")
			}
			synctest.Wait()
			return w.ReserveAccepted(n)
		})
		_, live := j.Held()
		if free, _ := fsys.Free(dir); accepted < 200 || free < live {
			t.Errorf("%d more records; %d bytes are free, and %d live", accepted, free, live)
		}
	})
}

func TestReadAtNoticesDamage(t *testing.T) {
	fsys := faultfs.New()
	j := open(t, fsys, 1)
	defer j.Close()
	p, err := j.Writer(0).Append([]journal.Record{record(1, "abc")})
	must(t, err)
	must(t, fsys.FlipBit(segments(t, fsys)[0], int64(p[0].Offset)+17, 3))
	var damage *journal.CorruptionError
	if _, err := j.ReadAt(p[0], nil); !errors.As(err, &damage) || damage.Offset != int64(p[0].Offset) {
		t.Fatalf("ReadAt: %v", err)
	}
}

func TestAFailedReadIsNoDamage(t *testing.T) {
	fsys := faultfs.New()
	j := open(t, fsys, 1)
	p, err := j.Writer(0).Append([]journal.Record{record(1, "abc")})
	must(t, errors.Join(err, j.Close()))
	j = open(t, fsys, 1) // the first read opens the segment
	defer j.Close()
	var damage *journal.CorruptionError
	for _, op := range []faultfs.Op{faultfs.OpOpen, faultfs.OpRead} {
		fsys.Inject(faultfs.Rule{Op: op, Match: segments(t, fsys)[0], Nth: 1, Err: syscall.EIO})
		if _, err := j.ReadAt(p[0], nil); !errors.Is(err, syscall.EIO) || errors.As(err, &damage) {
			t.Errorf("%s fails: got %v, want only the I/O error", op, err)
		}
	}
	if r, err := j.ReadAt(p[0], nil); err != nil || string(r.Payload) != "abc" {
		t.Errorf("the next read gives %q (%v)", r.Payload, err)
	}
	f, err := fsys.OpenReadWrite(segments(t, fsys)[0])
	must(t, err)
	must(t, errors.Join(f.Truncate(int64(p[0].Offset)+1), f.Close()))
	if _, err := j.ReadAt(p[0], nil); !errors.As(err, &damage) {
		t.Errorf("the segment is cut short: got %v, want damage", err)
	}
}

func appendBytes(t *testing.T, w *journal.Writer, size int) []journal.Position {
	t.Helper()
	p, err := w.Append([]journal.Record{record(1, string(make([]byte, size)))})
	must(t, err)
	return p
}

// fill writes records and closes the journal.
func fill(t *testing.T, fsys *faultfs.FS, shards, records, size int) {
	t.Helper()
	j := open(t, fsys, shards)
	for n := range records {
		payload := fmt.Sprintf("%0*d", size, n)
		_, err := j.Writer(n % shards).Append([]journal.Record{record(uint32(n%shards), payload)})
		must(t, err)
	}
	must(t, j.Close())
}

func segments(t *testing.T, fsys *faultfs.FS) (names []string) {
	t.Helper()
	all, err := fsys.List(dir)
	must(t, err)
	for _, name := range all {
		if strings.HasSuffix(name, ".seg") {
			names = append(names, filepath.Join(dir, name))
		}
	}
	return names
}

// eventually waits for something that the journal's own goroutine does.
func eventually(done func() bool) {
	for !done() {
		runtime.Gosched()
	}
}
