package cold_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/scenario"
	"ursula/integration/lib/testtier"
)

// The tests of the server and of the commands also run this package under the race detector.
const _ = testtier.RaceSkipsSlow

const (
	testInterval = 10 * time.Second
	testGrace    = time.Minute
)

var testStore = manifest.StoreIdentity{Store: "test", Epoch: 1, Groups: 1, Slots: 1}

// world is a group whose manifest goes to an object store on a disk that fails on demand.
type world struct {
	disk     *faultfs.FS
	store    *dirstore.Store
	budget   *cold.Budget
	flusher  *cold.Flusher
	reader   *cold.Reader // the Reader of the last restartOn
	group    *machineGroup
	stop     func()
	outdated error
	rewrite  time.Duration // Manifest.Rewrite; takes effect at the next restart
	pacer    *pacer.Pacer  // takes effect at the next restart
	pause    atomic.Int64  // delay before each Get and Put of the flusher
	denials  atomic.Int32  // number of upcoming flusher probes that get a false "not found"
	requests int           // number of backup requests

	violations *invariants.Violations
	documents  objstore.Conditional // if set, has the roots and parts after the next restart
	// recordDamage is Options.RecordDamage. It takes effect at the next restart.
	recordDamage func(context.Context, []cold.DamageNote) error

	splitting sync.Mutex      // protects splitOff from the heartbeat
	splitOff  []*machineGroup // groups created by splits
	asked     atomic.Int32    // calls of askChild
	silent    atomic.Bool     // askChild fails
	stalled   atomic.Bool     // askChild times out

	// writing is held while written changes, because a store's hook may write from the flusher's
	// goroutine.
	writing sync.Mutex
	written map[stream.Name]*written
}

// written is what a stream must have.
type written struct {
	data []byte
	ends []uint64 // record end positions
}

func (s *written) add(data []byte) {
	s.data = append(s.data, data...)
	s.ends = append(s.ends, uint64(len(s.data)))
}

// slow is the world's object store as the flusher sees it.
type slow struct {
	*dirstore.Store
	pause   *atomic.Int64
	denials *atomic.Int32
}

func (s slow) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	time.Sleep(time.Duration(s.pause.Load()))
	if len(dst) == 1 && s.denials.Add(-1) >= 0 {
		return 0, objstore.ErrNotFound
	}
	return s.Store.Get(ctx, key, dst, offset)
}

func (s slow) Put(ctx context.Context, key string, parts ...[]byte) error {
	time.Sleep(time.Duration(s.pause.Load()))
	return s.Store.Put(ctx, key, parts...)
}

func always(uint32) bool { return true }

func newWorld(t tester) *world {
	w := &world{disk: faultfs.New(), written: map[stream.Name]*written{}, violations: invariants.NewViolations(slog.New(slog.DiscardHandler))}
	var err error
	w.store, err = dirstore.Open(dirstore.Options{FS: w.disk, Dir: "cold"})
	if err != nil {
		t.Fatal(err)
	}
	w.budget, err = cold.NewBudget(testWatermarks)
	if err != nil {
		t.Fatal(err)
	}
	w.group = newMachineGroup(w.budget)
	w.restart(t)
	return w
}

// restart begins with another flusher, as another node would.
func (w *world) restart(t tester) { w.restartOn(t, slow{w.store, &w.pause, &w.denials}) }

func (w *world) restartOn(t tester, store objstore.Store) {
	if w.stop != nil {
		w.stop()
	}
	w.reader = cold.NewReader(w.store, 0)
	w.flusher = cold.NewFlusher(cold.Options{
		Store:        store,
		Reader:       w.reader,
		Budget:       w.budget,
		ObjectBytes:  10_000,
		Compress:     always,
		Pacer:        w.pacer,
		Manifest:     &cold.Manifest{Interval: testInterval, Grace: testGrace, Rewrite: w.rewrite, Outdated: func(err error) { w.outdated = err }},
		Violations:   w.violations,
		AskChild:     w.askChild,
		RecordDamage: w.recordDamage,
	})
	w.flusher.Claimed(cmp.Or[objstore.Conditional](w.documents, w.store), testStore)
	for _, g := range w.groups() {
		w.flusher.Add(g)
	}
	n := node{flusher: w.flusher}
	w.stop = n.run(t)
}

// restartWith is like restart, with another view of the store and another interval.
func (w *world) restartWith(t *testing.T, store objstore.Store, interval time.Duration) {
	w.stop()
	w.group.succeed(true)
	w.flusher = cold.NewFlusher(cold.Options{
		Store: store, Reader: cold.NewReader(w.store, 0), Budget: w.budget, ObjectBytes: 10_000,
		Manifest: &cold.Manifest{Interval: interval, Grace: testGrace},
	})
	w.flusher.Claimed(w.store, testStore)
	w.flusher.Add(w.group)
	w.stop = (&node{flusher: w.flusher}).run(t)
	synctest.Wait()
}

func (w *world) create(name stream.Name, data string) {
	w.writing.Lock()
	defer w.writing.Unlock()
	r := w.of(name).do(stream.Command{Op: stream.OpCreate, Name: name, Data: []byte(data), Expiry: stream.Forever()})
	if r.Created {
		w.written[name] = &written{}
		w.written[name].add([]byte(data))
	}
}

func (w *world) append(name stream.Name, data []byte) {
	w.writing.Lock()
	defer w.writing.Unlock()
	r := w.of(name).do(stream.Command{Op: stream.OpAppend, Name: name, Data: data, ContentType: stream.DefaultContentType})
	if r.Err == nil {
		w.written[name].add(data)
	}
}

func (w *world) delete(name stream.Name) {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.of(name).do(stream.Command{Op: stream.OpDelete, Name: name})
	delete(w.written, name)
}

// cut publishes a snapshot of a stream after its newest record, and deletes what lies before the
// last half of that.
func (w *world) cut(name stream.Name) {
	s, g := w.written[name], w.of(name)
	var info stream.Info
	g.view(func(m *stream.Machine) { info, _ = m.Stat(name, 1) })
	tail := uint64(len(s.data))
	p := &stream.Published{At: tail, Digest: fmt.Sprint(tail), Size: 3000}
	g.do(stream.Command{Op: stream.OpPublish, Name: name, ID: info.ID, Snapshot: p, Data: record(int(tail), 3000)})
	g.do(stream.Command{Op: stream.OpTrim, Name: name, ID: info.ID, Position: (s.ends[len(s.ends)-2] + tail) / 2})
}

// rebuilt returns the state that the object store describes.
func (w *world) rebuilt(t tester, g *machineGroup) *stream.Machine {
	t.Helper()
	root, err := manifest.ReadRoot(t.Context(), w.store, g.id)
	if err != nil {
		t.Fatal(err)
	}
	return w.rebuild(t, root)
}

// rebuild returns the state that a root describes.
func (w *world) rebuild(t tester, root *manifest.Root) *stream.Machine {
	t.Helper()
	metadata, err := cold.ReadMetadata(t.Context(), w.store, root)
	if err != nil {
		t.Fatal(err)
	}
	r, err := stream.NewRebuild(nil, root.State, metadata)
	if err != nil {
		t.Fatal(err)
	}
	err = manifest.Each(t.Context(), w.store, root, func(_ string, entry []byte) error { return r.Add(entry) })
	if err != nil {
		t.Fatal(err)
	}
	return r.Machine(func(object uint64) int64 {
		t.Helper()
		o, err := w.store.Stat(t.Context(), coldobject.Of(root.Group, object).Key())
		if err != nil {
			t.Fatalf("the state of group %d needs an object: %v", root.Group, err)
		}
		return o.Size
	})
}

// span is a part of a stream as readers get it.
type span struct {
	name     stream.Name
	from, to uint64
	parts    [][]byte
	ends     []uint64 // record end positions
}

// read reads all streams of a state, through their cold objects, and returns their lengths.
func (w *world) read(t tester, m *stream.Machine, visit func(span)) map[stream.Name]uint64 {
	t.Helper()
	tails := map[stream.Name]uint64{}
	pin := cold.NewReader(w.store, 0).Pin(m.Group())
	defer pin.Release()
	m.Each("", 1, func(info stream.Info) bool {
		tails[info.Name] = info.Tail
		plan, err := m.ReadPlan(info.Name, 1, info.First, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range plan.Spans {
			if s.Cold == nil {
				visit(span{info.Name, s.From, s.To, s.Hot, m.RecordEnds(info.Name, info.ID, s.From, s.To)})
				continue
			}
			got, err := pin.ReadSpan(t.Context(), *s.Cold, int(s.To-s.From))
			if err != nil {
				t.Fatalf("%s: %v", info.Name, err)
			}
			ends, err := pin.RecordEnds(t.Context(), *s.Cold, info.Name, s.From, s.To)
			if err != nil {
				t.Fatalf("%s: %v", info.Name, err)
			}
			visit(span{info.Name, s.From, s.To, got.Parts, slices.Collect(ends)})
			got.Release()
		}
		return true
	})
	return tails
}

// check wants the states of all groups to have what was written, once.
func (w *world) check(t tester, groups ...*stream.Machine) {
	t.Helper()
	tails := map[stream.Name]uint64{}
	for _, m := range groups {
		for name, tail := range w.checkGroup(t, m) {
			if _, twice := tails[name]; twice {
				t.Fatalf("%s is there twice", name)
			}
			tails[name] = tail
		}
	}
	for name, want := range w.written {
		if tails[name] != uint64(len(want.data)) || len(tails) != len(w.written) {
			t.Fatalf("%s has %d bytes, not %d; %d streams, not %d", name, tails[name], len(want.data), len(tails), len(w.written))
		}
	}
}

func (w *world) checkGroup(t tester, m *stream.Machine) map[stream.Name]uint64 {
	t.Helper()
	return w.read(t, m, func(s span) {
		want := w.written[s.name]
		if want == nil || s.to > uint64(len(want.data)) || !bytes.Equal(bytes.Join(s.parts, nil), want.data[s.from:s.to]) {
			t.Fatalf("%s: [%d, %d) has other bytes", s.name, s.from, s.to)
		}
		ends := slices.DeleteFunc(slices.Clone(want.ends), func(end uint64) bool { return end <= s.from || end > s.to })
		if !slices.Equal(s.ends, ends) {
			t.Fatalf("%s: records in [%d, %d) end at %d, not at %d", s.name, s.from, s.to, s.ends, ends)
		}
	})
}

// checkPublished wants group and object store to have what was written.
func (w *world) checkPublished(t tester) {
	t.Helper()
	var here, there []*stream.Machine
	for _, g := range w.groups() {
		g.view(func(m *stream.Machine) { here = append(here, m) })
		there = append(there, w.rebuilt(t, g))
	}
	w.check(t, here...)
	w.check(t, there...)
}

// awaitCheckpoint returns soon after the next checkpoint, which must be written within the given
// time.
func (w *world) awaitCheckpoint(t *testing.T, within time.Duration) {
	t.Helper()
	for began, before := time.Now(), w.flusher.Stats().Checkpoints; w.flusher.Stats().Checkpoints == before; pass(100 * time.Millisecond) {
		if time.Since(began) > within {
			t.Fatalf("no checkpoint within %v", within)
		}
	}
}

func TestAQuietGroupIsInTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", "some bytes")
		w.group.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
			Sets: []stream.MetadataSet{{Key: "k", Value: []byte("secret")}},
		}})
		time.Sleep(testInterval + 1)
		synctest.Wait()
		w.checkPublished(t)
		if value, _ := w.rebuilt(t, w.group).Metadata("k"); string(value) != "secret" {
			t.Errorf("the metadata entry is %q", value)
		}
		before := w.flusher.Stats().Checkpoints
		time.Sleep(time.Hour)
		synctest.Wait()
		if got := w.flusher.Stats().Checkpoints; got != before {
			t.Errorf("%d checkpoints of a group that does not change", got-before)
		}
	})
}

// Many rounds give few tables, and leave no object behind that nothing needs.
func TestTablesAndObjectsStayFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		for i := range 40 {
			w.create(stream.Name(fmt.Sprintf("v1/s%d", i%10)), "x")
			w.append(stream.Name(fmt.Sprintf("v1/s%d", i%10)), record(i, 100))
			if i%3 == 0 {
				w.delete(stream.Name(fmt.Sprintf("v1/s%d", i%10)))
			}
			time.Sleep(testInterval + 1)
		}
		synctest.Wait()
		w.checkPublished(t)
		root, _ := manifest.ReadRoot(t.Context(), w.store, w.group.id)
		if len(root.Tables) > 9 {
			t.Errorf("%d tables", len(root.Tables))
		}
		time.Sleep(2 * testGrace)
		synctest.Wait()
		w.checkPublished(t)
		w.checkNothingIsLeft(t)
	})
}

// checkNothingIsLeft wants every object in the object store to be needed.
func (w *world) checkNothingIsLeft(t tester) {
	t.Helper()
	if n, s := w.violations.Counts()[invariants.ObjectNeeded], w.flusher.Stats(); n > 0 || s.Missing > 0 || s.DamagedBackups > 0 {
		t.Errorf("%d needed objects were due for deletion; %+v", n, s)
	}
	needed := map[string]bool{}
	for _, g := range w.groups() {
		g.view(func(m *stream.Machine) {
			for _, object := range m.Objects() {
				needed[coldobject.Of(g.id, object).Key()] = true
			}
		})
		root, err := manifest.ReadRoot(t.Context(), w.store, g.id)
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range root.Keys() {
			needed[key] = true
		}
	}
	for _, g := range w.groups() {
		for _, object := range g.Garbage() {
			if !needed[coldobject.Of(g.id, object).Key()] {
				t.Errorf("%x is garbage of group %d, and has no table either", object, g.id)
			}
		}
	}
	for object := range w.store.List(t.Context(), "") {
		if (strings.HasSuffix(object.Key, ".cold") || strings.HasPrefix(object.Key, "backups/")) && !needed[object.Key] {
			t.Errorf("nothing needs %s", object.Key)
		}
	}
}

// A copy of an old data directory leads, and the object store knows better.
func TestAnOldStateIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		for range 3 {
			w.create("v1/a", "some bytes")
		}
		time.Sleep(testInterval + 1)
		synctest.Wait()
		w.group.view(func(*stream.Machine) { w.group.applied, w.group.term, w.group.newest = 1, 5, 5 })
		w.restart(t)
		synctest.Wait()
		if !errors.Is(w.outdated, manifest.ErrBehind) {
			t.Errorf("a copy that leads in a later term: %v", w.outdated)
		}
		w.outdated = nil
		w.group.view(func(*stream.Machine) { w.group.applied, w.group.term, w.group.newest = 9, 0, 9 })
	})
}

var histories = scenario.NewHistories()

// TestSeedsOfCheckpoints makes random changes, with faults of the object store and of
// proposals, successions and restarts. Whenever all is well again, the object store has what the
// group has, and nothing else.
func TestSeedsOfCheckpoints(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 150, func(t *testing.T, seed uint64) {
		w := newWorld(t)
		defer func() { w.stop() }()
		random := rand.New(rand.NewPCG(seed, 0))
		if random.IntN(5) == 0 {
			w.createManyStreams(t)
		}
		for range 10 + random.IntN(60) {
			w.step(t, random)
		}
		w.conclude(t, random)
	})
}

// conclude ends the faults of a history, and checks the store.
func (w *world) conclude(t *testing.T, random *rand.Rand) {
	w.endFaults()
	if len(w.splitOff) == 0 && w.group.Leads() {
		// A new leader writes all tables again, which would hide damage.
		pass(10 * time.Minute)
		w.checkPublished(t)
	}
	w.recover()
	w.create("v1/last", "x")
	pass(10 * time.Minute)
	w.checkPublished(t)
	w.checkBackups(t, true)

	// This fault costs only a backoff.
	w.disk.Inject(faultfs.Rule{Op: faultfs.OpWrite, Nth: 1 + random.IntN(3), Err: errFault})
	w.append("v1/last", []byte("y"))
	w.awaitCheckpoint(t, testInterval+3*time.Second)
	w.disk.ClearRules()

	w.dropBackups()
	pass(3 * time.Hour) // one until streams count as settled
	w.checkPublished(t)
	w.checkNothingIsLeft(t)
	if w.outdated != nil {
		t.Error(w.outdated)
	}
}

// createManyStreams makes the group's full table larger than a block, so that later tables are
// merged without it.
func (w *world) createManyStreams(t *testing.T) {
	for i := range 1500 {
		w.create(stream.Name(fmt.Sprintf("v1/idle%076d", i)), "")
	}
	w.group.succeed(true)
	w.restart(t)
	pass(testInterval + time.Second)
}

func (w *world) endFaults() {
	w.disk.ClearRules()
	w.pause.Store(0)
	for _, g := range w.groups() {
		g.recommit(nil)
		g.stallAt(nil)
	}
}

// recover ends all faults, and begins a new term.
func (w *world) recover() {
	w.endFaults()
	w.succeed()
	w.flusher.Retry()
	w.flusher.Kick()
}

// step does one random thing.
func (w *world) step(t *testing.T, random *rand.Rand) {
	name := stream.Name("v1/" + string(rune('a'+random.IntN(4))))
	switch random.IntN(17) {
	case 0, 1:
		w.create(name, "begin")
	case 2, 3, 4:
		w.append(name, record(random.IntN(100), 1+random.IntN([]int{100, 30_000}[random.IntN(2)])))
	case 5:
		w.delete(name)
	case 6:
		w.group.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
			Sets: []stream.MetadataSet{{Key: string(name), Value: []byte("v")}},
		}})
	case 7, 8:
		time.Sleep(time.Duration(random.IntN([]int{12, 100}[random.IntN(2)])) * time.Second)
	case 9:
		ops := []faultfs.Op{faultfs.OpWrite, faultfs.OpRename, faultfs.OpRemove}
		w.disk.Inject(faultfs.Rule{Op: ops[random.IntN(len(ops))], Nth: 1 + random.IntN(4), Err: errFault})
	case 10:
		applied, left := random.IntN(2) == 0, 1
		w.any(random).recommit(func(*stream.Command) (bool, error) {
			left--
			if left < 0 {
				return true, nil
			}
			return applied, errPerhaps
		})
	case 11:
		w.any(random).succeed(random.IntN(2) == 0)
		w.flusher.Kick()
	case 12:
		w.succeed()
		w.restart(t)
	case 13:
		w.pause.Store(int64(random.IntN(20)) * int64(time.Second))
	case 14:
		w.backUp(fmt.Sprint("b", random.IntN(3)))
	case 15:
		if random.IntN(3) == 0 {
			w.dropBackups()
		}
	case 16:
		w.any(random).stallAt(func(*stream.Command) bool { return true })
	}
	if random.IntN(2) == 0 {
		synctest.Wait()
	}
}

// A checkpoint moves bytes, and that is no change for the next one.
func TestOneChangeIsOneCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		synctest.Wait()
		empty := w.flusher.Stats().Checkpoints // a new flusher publishes the group at once
		w.create("v1/a", "some bytes")
		time.Sleep(10 * testInterval)
		w.append("v1/a", record(1, 100))
		time.Sleep(10 * testInterval)
		synctest.Wait()
		if got := w.flusher.Stats().Checkpoints - empty; got != 2 {
			t.Errorf("%d checkpoints for two changes", got)
		}
	})
}

// Whole objects of new bytes are flushed at once, long before a checkpoint is due.
func TestWholeObjectsAreFlushedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		w.create("v1/a", "begin")
		synctest.Wait()
		before := w.flusher.Stats().Objects
		for i := range 40 {
			w.append("v1/a", record(i, 1000))
		}
		synctest.Wait()
		if flushed := w.flusher.Stats().Objects - before; flushed < 2 || w.group.Unflushed() > 20_000 {
			t.Errorf("%d objects, and %d bytes are left", flushed, w.group.Unflushed())
		}
	})
}

func TestAFailedCheckpointIsRetriedSoon(t *testing.T) {
	for _, key := range []string{"g00000", "private"} { // the table, and the metadata entries
		t.Run(key, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				defer func() { w.stop() }()
				w.restartWith(t, &failsOnce{Store: w.store, prefix: key}, cold.DefaultInterval)
				w.create("v1/a", "acknowledged")
				w.group.do(stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
					Sets: []stream.MetadataSet{{Key: "k", Value: []byte("v")}},
				}})
				w.awaitCheckpoint(t, cold.DefaultInterval+2*time.Second)
				w.checkPublished(t)
			})
		})
	}
}

// failsOnce is a store that fails the first upload of a key with the prefix.
type failsOnce struct {
	objstore.Store
	prefix string
	failed bool
}

func (s *failsOnce) Put(ctx context.Context, key string, parts ...[]byte) error {
	if !s.failed && strings.HasPrefix(key, s.prefix) {
		s.failed = true
		return errFault
	}
	return s.Store.Put(ctx, key, parts...)
}

// Many streams with few bytes each must not exceed the limit of an object's index, or make a huge
// command.
func TestACheckpointLimitsTheNamesInAnObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		synctest.Wait()
		w.group.recommit(func(c *stream.Command) (bool, error) {
			if c.Op == stream.OpFlush && len(c.Flush.Ranges) > 10 {
				t.Errorf("an object of 10,000 bytes has %d names of 1000 bytes", len(c.Flush.Ranges))
			}
			return true, nil
		})
		for i := range 50 {
			w.create(stream.Name(fmt.Sprintf("v1/%0997d", i)), "x")
		}
		w.awaitCheckpoint(t, 2*testInterval)
		w.checkPublished(t)
	})
}
