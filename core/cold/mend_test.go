package cold_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/repair/leader"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// leader returns the servers' side of a repair, for the world's current flusher.
func (w *world) leader() *leader.Node { return leader.New(w.leaderOptions()) }

func (w *world) leaderOptions() leader.Options {
	return leader.Options{
		Flusher: w.flusher, Objects: w.store, Documents: w.store, Groups: func() int { return len(w.groups()) },
		Identity: func(context.Context) (manifest.StoreIdentity, error) { return testStore, nil },
		Damage: func() (notes []cold.DamageNote) {
			for _, g := range w.groups() {
				notes = append(notes, g.Damage()...)
			}
			return notes
		},
		Record: func(_ context.Context, notes []cold.DamageNote) error {
			for _, n := range notes {
				if g := w.groups()[n.Group]; !n.Missing() && !slices.ContainsFunc(g.Damage(), func(m cold.DamageNote) bool { return m.Key == n.Key }) {
					g.do(*n.Add())
				}
			}
			return nil
		},
	}
}

// mending is a world and its repair.
type mending struct {
	*world
	repair.Cluster
	t *testing.T
}

func mend(t *testing.T, test func(*testing.T, mending)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() { w.stop() }()
		synctest.Wait() // for the first checkpoint, so that the test's streams share an object
		test(t, mending{w, w.leader(), t})
	})
}

func (m mending) ok(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// stored waits for a checkpoint, and leaves no flushed bytes in memory.
func (m mending) stored() {
	pass(2 * testInterval)
	for _, g := range m.groups() {
		g.Evict(1 << 30)
	}
}

// copyStore returns all objects of the store.
func (m mending) copyStore() map[string][]byte {
	all := make(map[string][]byte)
	for object, err := range m.store.List(m.t.Context(), "") {
		m.ok(err)
		all[object.Key], _, err = m.store.Read(m.t.Context(), object.Key, 1<<30)
		m.ok(err)
	}
	return all
}

func (m mending) lacking(group uint32, suspects ...string) (all []repair.Object) {
	m.t.Helper()
	for q := (repair.Query{Group: group, Suspects: suspects}); ; {
		page, err := m.Objects(m.t.Context(), q)
		m.ok(err)
		if all, q.After = append(all, page.Objects...), page.Next; q.After == "" {
			return all
		}
	}
}

func (m mending) lostRanges(group uint32) (all []repair.Range) {
	m.t.Helper()
	for q := (repair.Query{Group: group}); ; {
		page, err := m.Ranges(m.t.Context(), q)
		m.ok(err)
		if all, q.After = append(all, page.Ranges...), page.Next; q.After == "" {
			return all
		}
	}
}

func (m mending) describe(name stream.Name) *stream.Stored {
	state := m.of(name).Freeze()
	defer state.Release()
	return state.Stored(name)
}

// keyOf returns the object with the first bytes of a stream.
func (m mending) keyOf(name stream.Name) string {
	return coldobject.Of(m.of(name).id, m.describe(name).Ranges[0].Object).Key()
}

// part returns the true bytes of a stream.
func (m mending) part(name stream.Name, from, to uint64) repair.Replacement {
	s := m.written[name]
	return repair.Replacement{
		Name: string(name), ID: m.describe(name).Info.ID, From: from, Data: slices.Clone(s.data[from:to]),
		Ends: slices.DeleteFunc(slices.Clone(s.ends), func(end uint64) bool { return end <= from || end > to }),
	}
}

func (m mending) replace(want repair.Outcome, with ...repair.Replacement) {
	m.t.Helper()
	got, err := m.Replace(m.t.Context(), m.of(stream.Name(with[0].Name)).id, with)
	if err != nil || slices.ContainsFunc(got, func(o repair.Outcome) bool { return o != want }) {
		m.t.Fatalf("Replace = %v, %v; want %s", got, err, want)
	}
}

func (m mending) replaceLost(group uint32) {
	m.t.Helper()
	var with []repair.Replacement
	for _, r := range m.lostRanges(group) {
		with = append(with, m.part(r.Name, r.From, r.To))
	}
	if len(with) > 0 {
		m.replace(repair.Stored, with...)
	}
}

// finish ends a repair, which must have left nothing lacking.
func (m mending) finish() {
	m.t.Helper()
	m.ok(m.Finish(m.t.Context()))
	for _, g := range m.groups() {
		if left := m.lacking(g.id); len(left) > 0 {
			m.t.Fatalf("group %d still lacks %+v", g.id, left)
		}
	}
	synctest.Wait()
	if n := m.flusher.Stats().Missing; n != 0 {
		m.t.Fatalf("%d objects still cause a hold", n)
	}
	m.checkPublished(m.t)
}

// createMessages creates a JSON stream.
func (m mending) createMessages(name stream.Name, n int) {
	s := new(written)
	for i := range n {
		s.add(fmt.Appendf(nil, "%07d,\n", i))
	}
	m.written[name] = s
	m.ok(m.of(name).do(stream.Command{Op: stream.OpCreate, Name: name, ContentType: "application/json", Data: s.data, Expiry: stream.Forever()}).Err)
}

func TestRepairAfterTheStoreWasEmptied(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", "old")
		m.create("v1/deleted", "only the backup has this")
		m.stored()
		m.backUp("nightly")
		m.stored()
		backedUp := m.checkBackups(t, true)
		m.delete("v1/deleted")
		m.stored()
		versions := m.copyStore()
		for key := range versions {
			m.ok(m.store.Delete(t.Context(), key))
		}
		m.append("v1/a", []byte("new"))
		m.create("v1/b", "later")

		m.ok(m.Reclaim(t.Context()))
		for put := true; put; {
			put = false
			for _, o := range m.lacking(0) {
				outcome, err := m.Put(t.Context(), 0, o.Key, versions[o.Key])
				m.ok(err)
				put = put || outcome == repair.Stored
			}
		}
		m.finish()
		if id, err := manifest.ReadIdentity(t.Context(), m.store); id != testStore {
			t.Errorf("the identity is %+v, %v", id, err)
		}
		if got := m.checkBackups(t, true); fmt.Sprint(got) != fmt.Sprint(backedUp) {
			t.Errorf("the backup has %v, and had %v", got, backedUp)
		}
	})
}

func TestRepairGivesAnIdleGroupItsRootAndTables(t *testing.T) {
	for _, lose := range []string{"root", "tables"} {
		mend(t, func(t *testing.T, m mending) {
			m.create("v1/a", "idle")
			m.stored()
			m.ok(m.flusher.Renew(t.Context(), 0, true)) // the tables get an object of their own
			root, err := manifest.ReadRoot(t.Context(), m.store, 0)
			m.ok(err)
			for _, key := range map[string][]string{"root": {"g00000/root.json"}, "tables": root.Keys()}[lose] {
				m.ok(m.store.Delete(t.Context(), key))
			}
			m.finish()
		})
	}
}

func TestReclaimLeavesTheStoresOfOthersAlone(t *testing.T) {
	foreign, restored := testStore, testStore
	foreign.Store, restored.Epoch = "other", 2
	for _, other := range []manifest.StoreIdentity{foreign, restored} {
		for name, write := range map[string]func(context.Context, objstore.Conditional) error{
			"identity": func(ctx context.Context, s objstore.Conditional) error { return manifest.Claim(ctx, s, other) },
			"root": func(ctx context.Context, s objstore.Conditional) error {
				_, err := manifest.NewWriter(s, other, 0).Claim(ctx, 1)
				return err
			},
			"heartbeat": func(ctx context.Context, s objstore.Conditional) error {
				return manifest.NewHeartbeatWriter(s, other).Write(ctx, 1, nil, time.Now())
			},
		} {
			mend(t, func(t *testing.T, m mending) {
				for key := range m.copyStore() {
					m.ok(m.store.Delete(t.Context(), key))
				}
				m.ok(write(t.Context(), m.store))
				before := fmt.Sprint(m.copyStore())
				if err := m.Reclaim(t.Context()); !errors.Is(err, repair.ErrRefused) || fmt.Sprint(m.copyStore()) != before {
					t.Errorf("with the %s of %+v: Reclaim = %v, or changed the store", name, other, err)
				}
			})
		}
	}
}

func TestPutTakesOnlyTheObjectThatIsLacking(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", "hello")
		m.stored()
		key := m.keyOf("v1/a")
		id, _ := coldobject.ParseKey(key)
		good := m.copyStore()[key]
		build := func(id coldobject.ID, from uint64) []byte {
			o, err := coldobject.Build(nil, id, []coldobject.Range{{Name: "v1/a", From: from, To: from + 5, Parts: [][]byte{[]byte("wrong")}}})
			m.ok(err)
			return bytes.Join(o.Parts, nil)
		}
		unknown := coldobject.ID{Object: id.Object + 1000}
		for key, content := range map[string][]byte{key: build(id, 0), unknown.Key(): build(unknown, 0)} {
			before := fmt.Sprint(m.copyStore())
			if outcome, err := m.Put(t.Context(), 0, key, content); outcome != repair.Unneeded || fmt.Sprint(m.copyStore()) != before {
				t.Errorf("Put of %s = %s, %v, or changed the store", key, outcome, err)
			}
		}

		m.ok(m.store.Put(t.Context(), key, good[:len(good)-1]))
		rotten := slices.Clone(good)
		rotten[len(rotten)/2] ^= 1
		for name, content := range map[string][]byte{"rotten": rotten, "short": good[:10], "of another size": build(id, 0), "another": build(unknown, 0)} {
			if _, err := m.Put(t.Context(), 0, key, content); !errors.Is(err, repair.ErrRefused) {
				t.Errorf("Put of a copy that is %s = %v", name, err)
			}
		}
		for _, key := range []string{"g00000/root.json", "heartbeat.json", manifest.IdentityKey, "../x.cold"} {
			if _, err := m.Put(t.Context(), 0, key, good); !errors.Is(err, repair.ErrRefused) {
				t.Errorf("Put of %s = %v", key, err)
			}
		}
		if got := m.lacking(0); len(got) != 1 || got[0].Key != key || !got[0].Damaged || got[0].Bytes != 5 {
			t.Fatalf("the group lacks %+v", got)
		}
		for _, want := range []repair.Outcome{repair.Stored, repair.Unneeded} {
			if outcome, err := m.Put(t.Context(), 0, key, good); outcome != want {
				t.Fatalf("Put = %s, %v; want %s", outcome, err, want)
			}
		}
		m.finish()
	})
}

// commitObject moves whole streams to one uncompressed object, whatever their size.
func (m mending) commitObject(names ...stream.Name) (key string, content []byte) {
	m.stored()
	pass(time.Second) // between two compactions
	id := coldobject.ID{Object: m.group.NextObject()}
	var ranges []coldobject.Range
	for _, name := range names {
		r := m.part(name, 0, uint64(len(m.written[name].data)))
		ranges = append(ranges, coldobject.Range{Name: name, ID: r.ID, To: uint64(len(r.Data)), Parts: [][]byte{r.Data}, Ends: r.Ends})
	}
	o, err := coldobject.Build(nil, id, ranges)
	m.ok(err)
	f := stream.Flush{Object: id.Object, Size: o.Size}
	for i, r := range ranges {
		f.Ranges = append(f.Ranges, stream.FlushedRange{Name: r.Name, ID: r.ID, To: r.To, Offset: o.Offsets[i]})
	}
	content = bytes.Join(o.Parts, nil)
	m.ok(m.store.Put(m.t.Context(), id.Key(), content))
	m.ok(m.group.Commit(m.t.Context(), f))
	m.group.Evict(1 << 30)
	return id.Key(), content
}

func TestPutChecksThePlacesOfRanges(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", "hello")
		key, _ := m.commitObject("v1/a")
		id, _ := coldobject.ParseKey(key)
		m.ok(m.store.Delete(t.Context(), key))
		moved := coldobject.Range{Name: "v1/a", ID: m.describe("v1/a").Info.ID, From: 1, To: 6, Parts: [][]byte{[]byte("wrong")}, Ends: []uint64{6}}
		o, err := coldobject.Build(nil, id, []coldobject.Range{moved})
		m.ok(err)
		if _, err := m.Put(t.Context(), 0, key, bytes.Join(o.Parts, nil)); !errors.Is(err, repair.ErrRefused) || !strings.Contains(err.Error(), "places") {
			t.Errorf("Put = %v", err)
		}
	})
}

func TestRepairReplacesPartsOfALostRange(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.createMessages("v1/j", 100)
		m.stored()
		key := m.keyOf("v1/j")
		m.ok(m.store.Delete(t.Context(), key))

		other, beyond, short := m.part("v1/j", 0, 900), m.part("v1/j", 0, 900), m.part("v1/j", 0, 900)
		other.ID++
		beyond.From, beyond.Ends = 9, nil
		short.Data[8], short.Ends = ' ', nil
		m.replace(repair.Unneeded, other)
		m.replace(repair.Mismatch, beyond)
		m.replace(repair.Mismatch, short)
		m.replace(repair.Unplaced, m.part("v1/j", 300, 400))
		if _, err := m.Replace(t.Context(), 0, []repair.Replacement{m.part("v1/j", 0, 20), m.part("v1/j", 19, 30)}); !errors.Is(err, repair.ErrRefused) {
			t.Fatalf("Replace of overlapping parts = %v", err)
		}

		m.replace(repair.Stored, m.part("v1/j", 700, 800), m.part("v1/j", 0, 100), m.part("v1/j", 800, 900))
		m.replace(repair.Unneeded, m.part("v1/j", 0, 100))
		m.ok(m.Finish(t.Context()))
		pass(5 * testInterval) // compaction copes with what remains
		if left := m.lostRanges(0); len(left) != 1 || left[0].From != 100 || left[0].To != 700 || left[0].Key != key {
			t.Fatalf("the group lacks %+v", left)
		}
		for _, r := range m.describe("v1/j").Ranges {
			if r.To.Records != r.To.Position/9 {
				t.Errorf("there are %d records before %d", r.To.Records, r.To.Position)
			}
		}
		m.replace(repair.Stored, m.part("v1/j", 0, 900))
		m.finish()
	})
}

func TestCompactionCopiesTheRestOfADividedRange(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.createMessages("v1/j", 100)
		m.create("v1/deleted", strings.Repeat("x", 5000))
		m.stored()
		key, good := m.keyOf("v1/j"), m.copyStore()
		m.ok(m.store.Delete(t.Context(), key))
		m.replace(repair.Stored, m.part("v1/j", 0, 100), m.part("v1/j", 500, 900))
		if outcome, err := m.Put(t.Context(), 0, key, good[key]); outcome != repair.Stored {
			t.Fatalf("Put = %s, %v", outcome, err)
		}
		m.delete("v1/deleted")
		m.flusher.Scrub()
		pass(5 * testInterval)
		if id, _ := coldobject.ParseKey(key); m.group.Refers(id.Object) {
			t.Error("the object with deleted bytes is still in use")
		}
		m.finish()
	})
}

func TestSalvageLeavesOnlyTheDamagedBlock(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", "first")
		m.createMessages("v1/j", 20_000)
		m.create("v1/z", "last")
		m.append("v1/z", []byte("record"))
		key, content := m.commitObject("v1/a", "v1/j", "v1/z")
		content[100_000] ^= 1
		m.ok(m.store.Put(t.Context(), key, content))
		if got := m.lacking(0); len(got) != 0 {
			t.Fatalf("nobody has found damage, and the group lacks %+v", got)
		}
		if got := m.lacking(0, key); len(got) != 1 || !got[0].Damaged {
			t.Fatalf("the group lacks %+v", got)
		}
		wrong := m.part("v1/a", 0, 5)
		wrong.Data[0]++
		m.replace(repair.Mismatch, wrong)

		if moved, err := m.Salvage(t.Context(), 0, key); moved != 180_015-coldobject.BlockSize {
			t.Fatalf("Salvage = %d, %v", moved, err)
		}
		if left := m.lostRanges(0); len(left) != 1 || left[0].From != coldobject.BlockSize-5 || left[0].To != 2*coldobject.BlockSize-5 {
			t.Fatalf("the group lacks %+v", left)
		}
		m.replaceLost(0)
		m.finish()
		if id, _ := coldobject.ParseKey(key); m.group.Refers(id.Object) {
			t.Error("the damaged object is still in use")
		}
	})
}

func TestSalvageOfATruncatedObjectInventsNoRecordEnds(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", "first")
		m.createMessages("v1/j", 10_000)
		key, content := m.commitObject("v1/a", "v1/j")
		m.ok(m.store.Put(t.Context(), key, content[:80_000]))
		if moved, err := m.Salvage(t.Context(), 0, key); moved != coldobject.BlockSize-5 {
			t.Fatalf("Salvage = %d, %v", moved, err)
		}
		m.replaceLost(0)
		m.finish()
	})
}

func TestReplaceWhileTheGroupChanges(t *testing.T) {
	for name, meanwhile := range map[string]func(mending){
		"trim":     func(m mending) { m.cut("v1/a") },
		"deletion": func(m mending) { m.delete("v1/a") },
		"election": func(m mending) { m.group.succeed(true) },
		"unknown outcome": func(m mending) {
			m.group.stallAt(func(c *stream.Command) bool { return c.Op == stream.OpFlush })
		},
	} {
		t.Run(name, func(t *testing.T) {
			mend(t, func(t *testing.T, m mending) {
				m.create("v1/a", "first")
				m.append("v1/a", []byte("second"))
				m.create("v1/b", "other")
				m.stored()
				m.ok(m.store.Delete(t.Context(), m.keyOf("v1/a")))
				with := []repair.Replacement{m.part("v1/a", 0, 11), m.part("v1/b", 0, 2)}
				m.pause.Store(int64(time.Second))
				done := make(chan error)
				go func() {
					_, err := m.Replace(t.Context(), 0, with)
					done <- err
				}()
				synctest.Wait()
				meanwhile(m)
				if err := <-done; (err != nil) != (name == "unknown outcome") && name != "election" {
					t.Errorf("Replace = %v", err)
				}
				m.pause.Store(0)
				pass(testInterval)
				m.replaceLost(0)
				m.stored()
				m.finish()
			})
		})
	}
}

func TestRepairListsMoreThanAPage(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.stop()
		const n = 1100
		for i := range n {
			name := stream.Name(fmt.Sprintf("v1/s%d", i))
			m.create(name, "x")
			lost := stream.FlushedRange{Name: name, ID: m.describe(name).Info.ID, To: 1}
			m.ok(m.group.Commit(t.Context(), stream.Flush{Object: m.group.NextObject(), Size: 100, Ranges: []stream.FlushedRange{lost}}))
		}
		keys, names := make(map[string]int), make(map[stream.Name]int)
		objects, ranges := m.lacking(0), m.lostRanges(0)
		for i := range min(len(objects), len(ranges)) {
			keys[objects[i].Key]++
			names[ranges[i].Name]++
		}
		if len(objects) != n || len(ranges) != n || len(keys) != n || len(names) != n {
			t.Errorf("%d objects with %d keys, and %d ranges of %d streams; want %d", len(objects), len(keys), len(ranges), len(names), n)
		}
	})
}

func TestRepairOfAnObjectThatASplitShares(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		defer m.beat(t)()
		for i := range 20 {
			m.create(stream.Name(fmt.Sprintf("v1/s%d", i)), "shared")
		}
		m.stored()
		m.splitSoon(t, m.group, false)
		m.stored()
		m.ok(m.store.Delete(t.Context(), m.keyOf("v1/s0")))
		parent, child := len(m.lostRanges(0)), len(m.lostRanges(1))
		if parent == 0 || child == 0 || parent+child != 20 {
			t.Fatalf("the groups lack %d and %d ranges", parent, child)
		}
		m.replaceLost(0)
		m.replaceLost(1)
		m.finish()
	})
}

// Another cluster has claimed the emptied prefix, or a restore has taken the store over.
func TestRepairWritesNothingToTheStoreOfAnother(t *testing.T) {
	foreign, restored := testStore, testStore
	foreign.Store, restored.Epoch = "other", 2
	for _, other := range []manifest.StoreIdentity{foreign, restored} {
		mend(t, func(t *testing.T, m mending) {
			m.create("v1/a", "hello")
			m.stored()
			key, versions := m.keyOf("v1/a"), m.copyStore()
			for key := range versions {
				m.ok(m.store.Delete(t.Context(), key))
			}
			m.ok(manifest.Claim(t.Context(), m.store, other))
			if _, err := m.Describe(t.Context()); !errors.Is(err, repair.ErrRefused) {
				t.Errorf("in the store of %+v: Describe = %v", other, err)
			}
			if _, err := m.Put(t.Context(), 0, key, versions[key]); !errors.Is(err, repair.ErrRefused) || m.copyStore()[key] != nil {
				t.Errorf("in the store of %+v: Put = %v, or wrote the object", other, err)
			}
		})
	}
}

// After a rollback, release 0.6 used a key again, for an object that may differ only in its bytes.
func TestPutRefusesACopyThatADigestRefutes(t *testing.T) {
	mend(t, func(t *testing.T, m mending) {
		m.create("v1/a", strings.Repeat("a", 100))
		m.createMessages("v1/j", 100)
		key, good := m.commitObject("v1/a", "v1/j")
		id, _ := coldobject.ParseKey(key)
		m.ok(m.store.Delete(t.Context(), key))
		for wrong := range 2 {
			var ranges []coldobject.Range
			for _, r := range []repair.Replacement{m.part("v1/a", 0, 100), m.part("v1/j", 0, 900)} {
				ranges = append(ranges, coldobject.Range{Name: stream.Name(r.Name), ID: r.ID, To: uint64(len(r.Data)), Parts: [][]byte{r.Data}, Ends: r.Ends})
			}
			ranges[wrong].Parts[0][0]++
			o, err := coldobject.Build(nil, id, ranges)
			m.ok(err)
			if outcome, err := m.Put(t.Context(), 0, key, bytes.Join(o.Parts, nil)); !errors.Is(err, repair.ErrRefused) {
				t.Fatalf("Put with other bytes of %s = %s, %v", ranges[wrong].Name, outcome, err)
			}
		}
		if outcome, err := m.Put(t.Context(), 0, key, good); outcome != repair.Stored {
			t.Fatalf("Put = %s, %v", outcome, err)
		}
		m.finish()
	})
}
