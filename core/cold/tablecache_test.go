package cold_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// metered counts the bytes that are read from a store.
type metered struct {
	objstore.Conditional
	tables, documents, gets atomic.Int64
	failEvery               int64         // Get; 0 for never
	delay                   time.Duration // latency of each Get
	listed                  func()        // may be nil
}

func (s *metered) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	time.Sleep(s.delay)
	if n := s.gets.Add(1); s.failEvery > 0 && n%s.failEvery == 0 {
		return 0, objstore.ErrUnavailable
	}
	n, err := s.Conditional.Get(ctx, key, dst, offset)
	if len(dst) > 1 { // not a probe
		s.tables.Add(int64(n))
	}
	return n, err
}

func (s *metered) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	data, version, err := s.Conditional.Read(ctx, key, limit)
	s.documents.Add(int64(len(data)))
	return data, version, err
}

func (s *metered) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if s.listed != nil {
		s.listed()
	}
	return s.Conditional.List(ctx, prefix)
}

func (s *metered) startDue(t *testing.T, in *deletion.GateChecker, r deletion.Request) deletion.Findings {
	t.Helper()
	r.Term = 100 // no root is newer
	found, err := in.Check(t.Context(), deletion.Manifest{Objects: s, Documents: s, Identity: testStore}, r)
	noError(t, err)
	return found
}

func (w *world) root(t *testing.T, group uint32) *manifest.Root {
	root, err := manifest.ReadRoot(t.Context(), w.store, group)
	noError(t, err)
	return root
}

func (w *world) clears(found deletion.Findings, key string) bool {
	gate := deletion.NewGate(w.store, w.group, true)
	gate.Update(found)
	return gate.Clears(key)
}

// bulkyName makes a row of about 2 KB, so that a few streams fill many blocks.
func bulkyName(i int) stream.Name {
	return stream.Name(fmt.Sprintf("v1/%04d/%s", i, strings.Repeat("x", 1000)))
}

// largeTable writes a full table of about 20 blocks.
func (w *world) largeTable(t *testing.T) (streams int) {
	for i := range 640 {
		w.create(bulkyName(i), "")
		if i%8 == 0 {
			w.append(bulkyName(i), record(i, 10))
		}
	}
	w.scrubReport(t, w.flusher.Scrub())
	if blocks := len(w.root(t, 0).Tables[0].Blocks); blocks < 16 {
		t.Fatalf("the table has %d blocks", blocks)
	}
	return 640
}

func unusedKey(group uint32) string { return coldobject.ID{Group: group, Object: 2<<32 - 1}.Key() }

// Hidden rows must cause no veto, and no other row may be taken for hidden.
func TestSeedsOfCachedTables(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 3, func(t *testing.T, seed uint64) {
		w := newWorld(t)
		defer func() { w.stop() }()
		random, streams := rand.New(rand.NewPCG(seed, 0)), w.largeTable(t)
		store, in, everNeeded := &metered{Conditional: w.store}, new(deletion.GateChecker), map[string]bool{}
		for round := range 30 {
			for range 1 + random.IntN(4) {
				switch name := bulkyName(random.IntN(streams/40) * 40); random.IntN(3) {
				case 0:
					w.delete(name)
				case 1:
					w.create(name, "again")
				default:
					w.append(name, record(round, 10))
				}
			}
			if round == 20 {
				w.flusher.Scrub() // moves streams to new objects
			}
			pass(testInterval)
			needed, err := deletion.ReadRootNeeds(t.Context(), w.store, w.root(t, 0))
			noError(t, err)
			for _, key := range needed.All() {
				everNeeded[key] = true
			}
			candidates := slices.Sorted(maps.Keys(everNeeded))
			// Older tables may name none of the candidates.
			candidates = candidates[random.IntN(2)*random.IntN(len(candidates)):]
			if random.IntN(3) == 0 {
				continue
			}
			found := store.startDue(t, in, deletion.Request{Candidates: candidates})
			for _, key := range candidates {
				if _, vetoed := found.Vetoes[key]; vetoed != needed.Has(key) || w.clears(found, key) == vetoed {
					t.Fatalf("round %d: %s is needed: %v, vetoed: %v", round, key, needed.Has(key), vetoed)
				}
			}
		}
	})
}

func TestGateReadsALargeTableOnce(t *testing.T) {
	inWorlds(t, []string{"with failing requests"}, func(t *testing.T, w *world, _ string) {
		streams := w.largeTable(t)
		store, in := &metered{Conditional: w.store, failEvery: 9}, new(deletion.GateChecker)
		startDue := func(keys ...string) (deletion.Findings, int64) {
			return store.startDue(t, in, deletion.Request{Candidates: keys}), store.tables.Swap(0)
		}
		_, whole := startDue(unusedKey(0))
		store.failEvery = 0
		needed, err := deletion.ReadRootNeeds(t.Context(), w.store, w.root(t, 0))
		noError(t, err)
		startDue(needed.All()...) // the scrub may have left a table of changes
		w.delete(bulkyName(streams / 2))
		pass(testInterval)
		if _, read := startDue(unusedKey(0)); read > whole/16 {
			t.Errorf("a small change costs %d of %d bytes", read, whole)
		}
		if _, read := startDue(needed.All()...); read == 0 || read > whole/4 {
			t.Errorf("finding a hidden row costs %d of %d bytes", read, whole)
		}
		if _, read := startDue(needed.All()...); read != 0 {
			t.Errorf("the same root costs %d bytes again", read)
		}
		w.stop()
		w.stop = func() {}
		w.takeAway(t, w.root(t, 0).Keys()[3])
		if found, _ := startDue(unusedKey(0)); !found.TableLost || w.clears(found, unusedKey(0)) {
			t.Errorf("the cache hides a lost table: %+v", found)
		}
	})
}

func TestGateNoticesThatAChildsCachedTableIsLost(t *testing.T) {
	inWorlds(t, []string{"all slots"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.stored(t, "v1/a")
		w.split(w.group, true)
		pass(testGrace)
		store, in, request := &metered{Conditional: w.store}, new(deletion.GateChecker), deletion.Request{Candidates: []string{unusedKey(0)}}
		if found := store.startDue(t, in, request); !w.clears(found, unusedKey(0)) {
			t.Fatalf("%+v", found)
		}
		w.takeAway(t, w.root(t, 1).Keys()[0])
		if found := store.startDue(t, in, request); found.Vetoes[unusedKey(0)].Group != 1 {
			t.Errorf("%+v", found)
		}
	})
}

// gateReads returns how many bytes the gate checks of related groups read for each stream, after
// the first one.
func gateReads(t *testing.T, groups int) (perStream float64) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		defer w.beat(t)()
		for len(w.groups()) < groups {
			for _, g := range w.groups() {
				w.split(g, false)
			}
			pass(2 * testInterval)
		}
		store, tables := &metered{Conditional: w.store}, deletion.NewTableCache(nil)
		checkers := make([]deletion.GateChecker, groups)
		for round := range 3 {
			for i := range 10 * groups {
				w.create(stream.Name(fmt.Sprint("v1/s", round, "-", i)), "bytes")
			}
			pass(testInterval)
			for group := range uint32(groups) {
				key, in := unusedKey(group), &checkers[group]
				in.Tables = tables
				if found := store.startDue(t, in, deletion.Request{Group: group, Candidates: []string{key}}); !w.clears(found, key) {
					t.Fatalf("group %d: %+v", group, found)
				}
			}
			if round == 0 {
				store.tables.Store(0)
				store.documents.Store(0)
			}
		}
		perStream = float64(store.tables.Load()+store.documents.Load()) / float64(len(w.written))
	})
	return perStream
}

func TestGateReadsNoMoreForRelatedGroups(t *testing.T) {
	testtier.Large(t)
	if few, many := gateReads(t, 4), gateReads(t, 32); few == 0 || many > 2*few {
		t.Errorf("%.0f bytes for each stream with 32 groups, and %.0f with 4", many, few)
	}
}

// Group 1 has the sibling 2 and the child 3.
func TestGateSkipsOnlyTheRootsOfSiblings(t *testing.T) {
	variants := []string{"sibling", "child", "sibling after a full checkpoint", "sibling that lacks an object", "child with a sibling's share"}
	inWorlds(t, variants, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		for _, parent := range []int{0, 0, 1} {
			for i := range 20 {
				w.create(stream.Name(fmt.Sprint("v1/s", len(w.groups()), "-", i)), "bytes")
			}
			pass(testInterval)
			w.split(w.groups()[parent], false)
			pass(2 * testInterval)
		}
		w.stop()
		w.stop = func() {}
		edit := func(group uint32, change func(*manifest.Root)) {
			writer := manifest.NewWriter(w.store, testStore, group)
			root, err := writer.Claim(t.Context(), 50)
			change(&root)
			noError(t, errors.Join(err, writer.Write(t.Context(), root)))
		}
		other, key := uint32(2), unusedKey(1)
		if strings.HasPrefix(variant, "child") {
			other = 3
		}
		switch variant {
		case "child with a sibling's share":
			// A restore can leave this state, and also forgets the parent.
			edit(3, func(r *manifest.Root) { r.Share = w.root(t, 2).Share })
			edit(1, func(r *manifest.Root) { r.State = w.root(t, 2).State })
		case "sibling that lacks an object":
			needs, err := deletion.ReadRootNeeds(t.Context(), w.store, w.root(t, 2))
			noError(t, err)
			w.takeAway(t, coldobject.Of(2, needs.Objects[0]).Key())
		}
		store, in, request := &metered{Conditional: w.store}, new(deletion.GateChecker), deletion.Request{Group: 1, Candidates: []string{key}}
		if found := store.startDue(t, in, request); w.clears(found, key) == strings.Contains(variant, "lacks") {
			t.Fatalf("at first: %+v", found)
		}
		if variant == "sibling after a full checkpoint" {
			edit(1, func(r *manifest.Root) { r.Full++ })
		}
		noError(t, w.store.Put(t.Context(), coldobject.Prefix(other)+"root.json", []byte("junk")))
		if found := store.startDue(t, in, request); (found.Vetoes[key].Group == other) == (variant == "sibling") {
			t.Errorf("with a damaged root: %+v", found)
		}
	})
}

// Each table takes minutes to read, as a large one does.
func TestGateReadsLongBackupsInSeveralChecks(t *testing.T) {
	inWorlds(t, []string{"whole", "newest damaged"}, func(t *testing.T, w *world, variant string) {
		request, newer, free := deletion.Request{Backups: map[manifest.BackupID]uint64{}}, unusedKey(0), coldobject.ID{Object: 1}.Key()
		var kept []string
		var id manifest.BackupID
		var root *manifest.Root
		for i := range 3 {
			name := stream.Name(fmt.Sprint("v1/s", i))
			kept, root, id = append(kept, w.stored(t, name)), w.root(t, 0), manifest.BackupID{Name: fmt.Sprint("b", i), Request: fmt.Sprint(i)}
			request.Backups[id] = w.group.NextObject()
			noError(t, manifest.WriteBackup(t.Context(), w.store, id, &manifest.BackupPart{To: request.Backups[id], Root: *root}))
			w.delete(name)
		}
		w.stored(t, "v1/last")
		w.scrubReport(t, w.flusher.Scrub()) // the root then shares no table with a backup
		w.stop()
		w.stop = func() {}
		if variant != "whole" {
			noError(t, w.store.Put(t.Context(), coldobject.ID{Object: root.Tables[len(root.Tables)-1].Blocks[0].Object}.Key(), []byte("junk")))
		}
		var listed time.Time
		store, in := &metered{Conditional: w.store, delay: time.Minute, listed: func() { listed = time.Now() }}, new(deletion.GateChecker)
		request.Candidates = append(kept, newer, free)
		for n := 1; ; n++ {
			found := store.startDue(t, in, request)
			if slices.ContainsFunc(kept, func(key string) bool { return w.clears(found, key) }) || !w.clears(found, newer) ||
				w.clears(found, free) != (!found.Unfinished && variant == "whole") || found.Backups[id].Damaged != (variant != "whole") {
				t.Fatalf("gateCheck %d: %+v", n, found)
			}
			if age := time.Since(listed); age >= time.Minute {
				t.Errorf("the listing of gateCheck %d is %v old", n, age)
			}
			if n == 1 && !found.Unfinished || n == 3 && found.Unfinished || !found.Unfinished && len(found.Backups) != 3 {
				t.Fatalf("gateCheck %d: %+v", n, found)
			} else if !found.Unfinished {
				break
			}
		}
	})
}

func TestGateSkipsAChildsPartForNewerObjects(t *testing.T) {
	inWorlds(t, []string{"right bound", "wrong bound"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		key := w.stored(t, "v1/a")
		w.split(w.group, true)
		pass(testGrace)
		id, bound := manifest.BackupID{Name: "b", Request: "r"}, w.group.NextObject()
		if variant == "wrong bound" {
			bound = 2
		}
		for group := range uint32(2) {
			noError(t, manifest.WriteBackup(t.Context(), w.store, id, &manifest.BackupPart{To: bound, Root: *w.root(t, group)}))
		}
		w.delete("v1/a")
		pass(2 * testInterval)
		store, in := &metered{Conditional: w.store}, new(deletion.GateChecker)
		var read []int64
		for _, candidate := range []string{key, key, unusedKey(0)} {
			found := store.startDue(t, in, deletion.Request{Candidates: []string{candidate}})
			if (found.Vetoes[candidate] == deletion.Veto{Group: 1, Backup: "b"}) != (candidate == key) {
				t.Errorf("%s: %+v", candidate, found)
			}
			read = append(read, store.documents.Swap(0))
		}
		if read[2] >= read[1] {
			t.Errorf("bytes of documents: %v", read)
		}
	})
}
