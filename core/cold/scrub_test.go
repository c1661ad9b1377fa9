package cold_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// scrub scrubs all groups, again while they return objects to each other.
func (w *world) scrub(t *testing.T) (reports []cold.ScrubReport) {
	t.Helper()
	for range len(w.groups()) {
		ticket := w.flusher.Scrub()
		for i := 0; ; i++ {
			pass(time.Second)
			reports = w.flusher.Scrubbed(ticket)
			if len(reports) == len(w.groups()) && !slices.ContainsFunc(reports, func(r cold.ScrubReport) bool { return !r.Done }) {
				break
			}
			if i == 50 { // less than the grace period
				t.Fatalf("the scrub does not end: %+v", reports)
			}
		}
	}
	return reports
}

// withoutManifest has the world go on with a flusher that writes no manifest.
func (w *world) withoutManifest(t *testing.T, objectBytes int64) {
	w.stop()
	w.flusher = cold.NewFlusher(cold.Options{
		Store:       w.store,
		Reader:      cold.NewReader(w.store, 0),
		Budget:      w.budget,
		ObjectBytes: objectBytes,
		Compress:    always,
		Compact:     &cold.Compaction{Interval: testInterval, Shared: true},
		AskChild:    w.askChild,
	})
	w.flusher.Add(w.group)
	w.stop = (&node{flusher: w.flusher}).run(t)
}

// mix writes deleted and trimmed markers into objects that also have live bytes. Only a small part
// of a range is trimmed.
func (w *world) mix(t *testing.T) {
	for _, name := range []stream.Name{"v1/gone", "v1/trimmed"} {
		w.create(name, marker)
		w.append(name, record(1, 1000))
	}
	w.create("v1/kept", "begin")
	w.append("v1/kept", record(2, 250_000)) // passes the flush watermark
	pass(time.Minute)
	if len(w.holding(t, marker)) == 0 {
		t.Fatal("nothing was flushed")
	}
	w.delete("v1/gone")
	var info stream.Info
	w.group.view(func(m *stream.Machine) { info, _ = m.Stat("v1/trimmed", 1) })
	if r := w.group.do(stream.Command{Op: stream.OpTrim, Name: "v1/trimmed", ID: info.ID, Position: uint64(len(marker)), Automatic: true}); r.Err != nil {
		t.Fatal(r.Err)
	}
}

func TestDeletedAndTrimmedBytesLeaveEveryStore(t *testing.T) {
	testtier.Slow(t)
	for _, manifest := range []bool{true, false} {
		for how, remove := range map[string]func(*testing.T, *world){
			"forced":         func(t *testing.T, w *world) { w.scrub(t) },
			"in time":        func(*testing.T, *world) { pass(3*24*time.Hour + time.Hour) },
			"after downtime": func(_ *testing.T, w *world) { w.flusher.CatchUp(time.Now().Add(-2 * day)); pass(time.Hour) },
		} {
			t.Run(fmt.Sprintf("manifest %v, %s", manifest, how), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t)
					defer func() { w.stop() }()
					if !manifest {
						w.withoutManifest(t, 1<<20)
					}
					w.mix(t)
					remove(t, w)
					if left := w.holding(t, marker); len(left) > 0 {
						t.Errorf("deleted bytes are in %q", left)
					}
					if left := w.holding(t, "v1/gone"); how == "forced" && len(left) > 0 {
						t.Errorf("the name of the deleted stream is in %q", left)
					}
					w.group.view(func(m *stream.Machine) { w.check(t, m) })
				})
			})
		}
	}
}

// Without a manifest, objects lie on the nodes' disks. One that is mostly dead does not wait for
// its day.
func TestASparseObjectIsRewrittenSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.withoutManifest(t, 8<<20)
		w.create("v1/kept", "small")
		w.create("v1/gone", strings.Repeat(marker, 1<<18))
		pass(time.Minute)
		w.delete("v1/gone")
		pass(time.Minute)
		if left := w.holding(t, marker); len(left) > 0 || w.flusher.Stats().Compactions != 1 {
			t.Errorf("deleted bytes are in %q; %+v", left, w.flusher.Stats())
		}
		w.group.view(func(m *stream.Machine) { w.check(t, m) })
	})
}

func TestAScrubReportsWhatHoldsDeletedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/damaged", "DAMAGED")
		w.backUp("innocent")
		pass(time.Minute)
		w.create("v1/gone", marker)
		w.backUp("holder")
		pass(time.Minute)
		w.delete("v1/gone")
		w.create("v1/source", "forked")
		var info stream.Info
		w.group.view(func(m *stream.Machine) { info, _ = m.Stat("v1/source", 1) })
		w.group.do(stream.Command{Op: stream.OpRetain, Name: "v1/source", ID: info.ID, Ref: "fork"})
		w.delete("v1/source")
		damaged := w.holding(t, "DAMAGED")[0]
		if err := w.store.Put(t.Context(), damaged, []byte("junk")); err != nil {
			t.Fatal(err)
		}
		r := w.scrub(t)[0]
		if !slices.Contains(r.Backups, "holder") || !slices.Equal(r.Forked.Names, []string{"v1/source"}) ||
			!slices.Equal(r.Damaged.Names, []string{damaged}) {
			t.Errorf("the report is %+v", r)
		}
	})
}

// A backup that has only live bytes is not blamed, although it keeps objects that were rewritten.
func TestAScrubRewritesAnObjectWhoseDamageIsInDeletedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.withoutManifest(t, 1<<20)
		noise := make([]byte, 3*coldobject.BlockSize)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		w.create("v1/a", "before")
		w.create("v1/c", "after")
		w.create("v1/b", marker+string(noise)+strings.Repeat(marker, 50_000/len(marker)))
		pass(time.Minute)
		keys := w.holding(t, marker)
		if len(keys) != 1 {
			t.Fatalf("the stream is in %q", keys)
		}
		content, _, err := w.store.Read(t.Context(), keys[0], 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		clear(content[len(content)/2:][:100])
		if err := w.store.Put(t.Context(), keys[0], content); err != nil {
			t.Fatal(err)
		}
		w.delete("v1/b")
		if r := w.scrub(t)[0]; r.Damaged.Count != 0 {
			t.Errorf("the report is %+v", r)
		}
		if _, err := w.store.Stat(t.Context(), keys[0]); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("the damaged object is still there: %v", err)
		}
		w.group.view(func(m *stream.Machine) { w.check(t, m) })
	})
}

func TestAScrubBlamesOnlyBackupsWithDeletedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/kept", "kept")
		w.backUp("innocent")
		pass(time.Minute)
		w.create("v1/gone", marker)
		w.backUp("holder")
		pass(time.Minute)
		w.delete("v1/gone")
		if r := w.scrub(t)[0]; !slices.Equal(r.Backups, []string{"holder"}) {
			t.Errorf("the report is %+v", r)
		}
		w.checkBackups(t, true)
		w.dropBackup("holder")
		if r := w.scrub(t)[0]; len(r.Backups) > 0 || len(w.holding(t, marker)) > 0 {
			t.Errorf("the report is %+v, and deleted bytes are in %q", r, w.holding(t, marker))
		}
		w.checkBackups(t, true)
	})
}

// The backup needs no object with the stream's bytes, but its first table still has the entry that
// the second one deletes.
func TestAScrubBlamesABackupWithDeletedBytesInADigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/kept", "kept")
		w.create("v1/short", marker)
		pass(time.Minute)
		w.delete("v1/short")
		w.backUp("holder")
		pass(time.Minute)
		if r := w.scrub(t)[0]; len(w.holding(t, marker)) == 0 || !slices.Equal(r.Backups, []string{"holder"}) {
			t.Errorf("the report is %+v, and deleted bytes are in %q", r, w.holding(t, marker))
		}
	})
}

// Scrubs at random moments of a random history lose nothing, and the last one leaves only ranges of
// live streams.
func TestSeedsOfScrubs(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 25, func(t *testing.T, seed uint64) {
		w := newWorld(t)
		defer func() { w.stop() }()
		defer w.beat(t)()
		random := rand.New(rand.NewPCG(seed, 2))
		for range 10 + random.IntN(50) {
			w.step(t, random)
			if len(w.splitOff) < 3 && random.IntN(12) == 0 {
				w.split(w.any(random), random.IntN(4) == 0)
			}
			if random.IntN(6) == 0 {
				w.flusher.Scrub()
			}
		}
		w.recover()
		pass(10 * time.Minute)
		w.scrub(t)
		w.checkPublished(t)
		w.checkBackups(t, true)
		w.dropBackups()
		w.scrub(t)
		w.checkPublished(t)
		for object := range w.store.List(t.Context(), "g") {
			if _, ok := coldobject.ParseKey(object.Key); !ok {
				continue
			}
			for _, name := range w.holds(t, object) {
				if name != "table" && w.written[name] == nil {
					t.Errorf("%s has bytes of %s", object.Key, name)
				}
			}
		}
	})
}

// The objects of a failed sweep stay garbage, and must not begin another grace period.
func TestAScrubEndsAlthoughASweepFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.mix(t)
		fences, failed := map[uint64]bool{}, false
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Op == stream.OpFlush && len(c.Flush.Ranges) == 0 {
				fences[c.Flush.Object] = true
			}
			if c.Op == stream.OpSweep && !fences[c.Objects[0]] && !failed {
				failed = true
				return false, errPerhaps
			}
			return true, nil
		})
		w.scrub(t)
		w.group.recommit(nil)
		if !failed {
			t.Error("no sweep has failed")
		}
	})
}

// logless is a group of the memory engine, whose log index is always 0.
type logless struct{ *machineGroup }

func (logless) Applied() uint64 { return 0 }

func TestAScrubEndsInAGroupWithoutALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.withoutManifest(t, 1<<20)
		w.flusher.Add(logless{w.group})
		w.mix(t)
		w.scrub(t)
		if left := w.holding(t, marker); len(left) > 0 {
			t.Errorf("deleted bytes are in %q", left)
		}
	})
}

// The search for deleted bytes passes over a stream that a fork still reads. If the fork goes
// afterwards, the bytes are still there.
func TestAScrubReportsAStreamThatIsReleasedAfterItsSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.withoutManifest(t, 1<<20)
		w.create("v1/source", marker)
		w.create("v1/kept", string(record(2, 250_000))) // passes the flush watermark
		pass(time.Minute)
		var info stream.Info
		w.group.view(func(m *stream.Machine) { info, _ = m.Stat("v1/source", 1) })
		w.group.do(stream.Command{Op: stream.OpRetain, Name: "v1/source", ID: info.ID, Ref: "fork"})
		w.delete("v1/source")
		w.flusher.Add(&planning{machineGroup: w.group, freeze: func() *stream.Snapshot {
			w.group.do(stream.Command{Op: stream.OpRelease, Name: "v1/source", ID: info.ID, Ref: "fork"})
			return w.group.Freeze()
		}})
		if r, left := w.scrub(t)[0], w.holding(t, marker); len(left) > 0 && !slices.Equal(r.Forked.Names, []string{"v1/source"}) {
			t.Errorf("deleted bytes are in %q, but the report is %+v", left, r)
		}
	})
}

// A plan that is empty because the index cannot be read does not show that all live bytes are
// copied.
func TestAScrubOutlastsADamagedIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.withoutManifest(t, 1<<20)
		w.mix(t)
		tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
		defer tables.Close()
		damaged := stream.NewMachine(0)
		damaged.UseIndex(&stream.Index{Tables: tables, Batch: 1})
		damaged.Apply(&stream.Command{Op: stream.OpCreate, Name: "v1/idle", Expiry: stream.Forever()}, nil)
		spill := damaged.BeginSpill(stream.SpillOptions{})
		if err := spill.Write(); err != nil {
			t.Fatal(err)
		}
		damaged.EndSpill(spill)
		tables.Close()
		_, _ = damaged.Stat("v1/idle", 1)
		if damaged.Err() == nil {
			t.Fatal("the index is intact")
		}
		w.flusher.Add(&planning{machineGroup: w.group, freeze: damaged.Freeze})
		if r, left := w.scrub(t)[0], w.holding(t, marker); len(left) > 0 {
			t.Errorf("deleted bytes are in %q, but the report is %+v", left, r)
		}
	})
}

// planning is a group that calls freeze for the state from which a scrub plans its first
// compaction. That is the second state after the scrub's fence; the first is for the search.
type planning struct {
	*machineGroup
	freeze func() *stream.Snapshot
	fenced bool
	states int
}

func (p *planning) Commit(ctx context.Context, f stream.Flush) error {
	p.fenced = p.fenced || len(f.Ranges) == 0
	return p.machineGroup.Commit(ctx, f)
}

func (p *planning) Freeze() *stream.Snapshot {
	if p.fenced {
		p.states++
		if p.states == 2 {
			return p.freeze()
		}
	}
	return p.machineGroup.Freeze()
}
