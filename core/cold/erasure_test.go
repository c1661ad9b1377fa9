package cold_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const day = 24 * time.Hour

// archive is a world whose streams are written once, and then deleted one by one.
type archive struct {
	*world
	deadline    time.Duration
	interval    time.Duration // checkpoint interval; takes effect at the next election
	skipped     atomic.Int64  // how far the wall clock is ahead
	objectBytes int
	streams     []stream.Name // in the order of their deletion
	deleted     map[stream.Name]time.Time
	objects     map[string]liveObject // objects that the root needed at the last poll
	longestStay time.Duration         // longest time that deleted bytes stayed in a needed object
}

type liveObject struct {
	seen    time.Time
	streams []stream.Name
}

// newArchive fills about 32 objects with random bytes. Each stream is in four of them.
func newArchive(t *testing.T, deadline time.Duration, streams, streamBytes int) *archive {
	a := &archive{
		world: newWorld(t), deadline: deadline, objectBytes: streams * streamBytes / 32, deleted: map[stream.Name]time.Time{},
		objects: map[string]liveObject{}, interval: time.Hour,
	}
	a.stop()
	var err error
	a.budget, err = cold.NewBudget(cold.Watermarks{Flush: 1 << 28, Evict: 1 << 29, Reject: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	a.group = newMachineGroup(a.budget)
	a.elect(t)
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, streamBytes/4)
	for i := range streams {
		a.streams = append(a.streams, stream.Name(fmt.Sprint("v1/s", i)))
	}
	for part := range 4 {
		for _, name := range a.streams {
			_, _ = random.Read(data)
			if part == 0 {
				a.create(name, string(data))
			} else {
				a.append(name, data)
			}
		}
		pass(time.Hour)
	}
	rand.New(random).Shuffle(streams, func(i, j int) { a.streams[i], a.streams[j] = a.streams[j], a.streams[i] })
	return a
}

// elect begins a term with a leader that remembers nothing.
func (a *archive) elect(t *testing.T) {
	a.stop()
	a.group.succeed(true)
	a.flusher = cold.NewFlusher(cold.Options{
		Store:          a.store,
		Reader:         cold.NewReader(a.store, 0),
		Budget:         a.budget,
		EraseWithin:    a.deadline,
		ObjectBytes:    int64(a.objectBytes),
		CompactedBytes: func(uint32) int { return a.objectBytes },
		Manifest:       &cold.Manifest{Interval: a.interval, Grace: time.Hour},
		ScanEvery:      day,
		Now:            func() time.Time { return time.Now().Add(time.Duration(a.skipped.Load())) },
	})
	a.flusher.Claimed(a.store, testStore)
	a.flusher.Add(a.group)
	a.stop = (&node{flusher: a.flusher}).run(t)
	synctest.Wait()
}

func (a *archive) deleteNext(n int) {
	for _, name := range a.streams[:n] {
		a.delete(name)
		a.deleted[name] = time.Now()
	}
	a.streams = a.streams[n:]
}

// poll checks the deadline for the objects that the root has needed since the last poll. It returns
// the size of the store, and the objects with stream bytes that the root has dropped.
func (a *archive) poll(t *testing.T) (stored int64, dropped []liveObject) {
	t.Helper()
	root, err := manifest.ReadRoot(t.Context(), a.store, 0)
	if err != nil {
		t.Fatal(err)
	}
	needed, err := deletion.ReadRootNeeds(t.Context(), a.store, root)
	if err != nil {
		t.Fatal(err)
	}
	for key, object := range a.objects {
		for _, name := range object.streams {
			if at, ok := a.deleted[name]; ok {
				a.longestStay = max(a.longestStay, time.Since(at))
			}
		}
		if !needed.Has(key) && len(object.streams) > 1 {
			dropped = append(dropped, object)
		}
	}
	if a.longestStay > a.deadline {
		t.Fatalf("deleted bytes have stayed for %v", a.longestStay)
	}
	maps.DeleteFunc(a.objects, func(key string, _ liveObject) bool { return !needed.Has(key) })
	for object, err := range a.store.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		stored += object.Size
		_, known := a.objects[object.Key]
		if _, ok := coldobject.ParseKey(object.Key); ok && needed.Has(object.Key) && !known {
			a.objects[object.Key] = liveObject{time.Now(), a.holds(t, object)}
		}
	}
	return stored, dropped
}

// Each day, 0.1% of the streams are deleted, and a backup replaces the one of 30 days ago.
func TestTheCostOfErasureWithDailyBackups(t *testing.T) {
	testtier.Slow(t)
	const streams, streamBytes, backups = 2000, 16 << 10, 30
	for _, c := range []struct {
		deadline time.Duration
		days     int
		most     float64
	}{{30 * day, 65, 3}, {cold.DefaultEraseWithin, 33, 16}} {
		if testtier.IsShort() { // the race detector needs only the first days
			c.days = 4
		}
		synctest.Test(t, func(t *testing.T) {
			a := newArchive(t, c.deadline, streams, streamBytes)
			defer func() { a.stop() }()
			a.interval = 12 * time.Hour // few rounds keep the test quick
			a.elect(t)
			peak := 0.0
			for i := range c.days {
				a.deleteNext(streams / 1000)
				a.backUp(fmt.Sprint("b", i))
				pass(time.Hour)
				stored, _ := a.poll(t)
				peak = max(peak, float64(stored)/float64(len(a.streams)*streamBytes))
				a.dropBackup(fmt.Sprint("b", i-backups))
				pass(day - time.Hour)
			}
			t.Logf("within %d days: at most %.2f times the live bytes, %.1f%% rewritten a day, erased after at most %.1f days", c.deadline/day, peak,
				100*float64(a.flusher.Stats().CompactedBytes)/float64(c.days)/(streams*streamBytes), a.longestStay.Hours()/24)
			if peak > c.most || len(a.group.Backups()) != min(backups, c.days) {
				t.Errorf("%d backups take %.2f times the live bytes, want %d and at most %v", len(a.group.Backups()), peak, backups, c.most)
			}
			a.group.view(func(m *stream.Machine) { a.check(t, m) })
		})
	}
}

func TestNewLeadersEraseNeitherLateNorEarly(t *testing.T) {
	testtier.Slow(t)
	for name, c := range map[string]struct {
		up, down time.Duration
		catchUp  bool
	}{
		"elections":           {up: 11 * time.Hour},
		"days without leader": {up: 3 * time.Hour, down: 2 * day},
		"short downtimes":     {up: 3 * time.Hour, down: 27 * time.Hour, catchUp: true},
		"long downtimes":      {up: 3 * time.Hour, down: 4*day - 3*time.Hour, catchUp: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newArchive(t, 30*day, 320, 1000)
				defer func() { a.stop() }()
				a.poll(t)
				began, again := time.Now(), 0
				for time.Since(began) < 60*day {
					a.deleteNext(1 + int(c.down/day))
					a.stop()
					pass(c.down)
					a.elect(t)
					if c.catchUp {
						a.flusher.CatchUp(time.Now().Add(-c.down))
					}
					pass(c.up)
					_, dropped := a.poll(t)
					for _, object := range slices.DeleteFunc(dropped, func(o liveObject) bool { return o.seen.Equal(began) }) {
						again++
						if life := time.Since(object.seen); life < 20*day {
							t.Errorf("an object with %d streams is rewritten again after %v", len(object.streams), life)
						}
					}
				}
				if again == 0 {
					t.Error("no object was rewritten twice")
				}
			})
		})
	}
}

func TestALeaderCoversTheDaysThatItSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 30*day, 320, 1000)
		defer func() { a.stop() }()
		a.deleteNext(20)
		a.skipped.Store(int64(28 * day))
		pass(4 * time.Hour)
		a.poll(t)
		for key, object := range a.objects {
			if slices.ContainsFunc(object.streams, func(name stream.Name) bool { return !a.deleted[name].IsZero() }) {
				t.Errorf("deleted bytes are in %s", key)
			}
		}
	})
}

func TestAScrubDoesNotWaitForTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, cold.MaxEraseWithin, 32, 1000)
		defer func() { a.stop() }()
		a.append(a.streams[0], []byte(marker))
		a.append(a.streams[1], []byte("kept"))
		pass(2 * time.Hour)
		a.deleteNext(1)
		a.scrub(t)
		if left := a.holding(t, marker); len(left) > 0 {
			t.Errorf("deleted bytes are in %q", left)
		}
	})
}
