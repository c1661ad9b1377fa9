package search_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/stream"
)

// Records of 100 bytes, which a digest does not hold in clear text.
var a, b, c, x = record("a"), record("b"), record("c"), record("x")

func record(letter string) string { return strings.Repeat(letter, 100) }

func ours(t *testing.T) *history { return begin(t, "ours", "leader", random) }

func TestABackupProvesWhatItHasOfATrimmedStream(t *testing.T) {
	for _, release07 := range []bool{false, true} {
		h, rolledBack := ours(t).add(name, a, b), ours(t).add(name, a)
		h.release07 = release07
		backup := h.backUp().copy(nil)
		h.lead(3, "next").add(name, c).trim(50).compact().expect(name, "50-200 lineage", backup)
		rolledBack.lead(3, "next").add(name, x).trim(50).compact().expect(name, "", backup)
	}
}

func TestALaterBackupProvesAnEarlierState(t *testing.T) {
	later := ours(t).add(name, a).flush().lead(3, "next").add(name, b).compact().backUp()
	ours(t).add(name, a).flush().expect(name, "0-100 lineage", later.copy(nil))
}

func TestSnapshotsAndFoldsAreFoundByLineageOnly(t *testing.T) {
	h := ours(t).add(name, "1,\n", "2,\n")
	id := h.info(name).ID
	h.apply(stream.Command{Op: stream.OpFold, Name: name, ID: id, Fold: &stream.Fold{At: 6, Records: 2, Size: 3}, Data: []byte("2,\n")})
	h.apply(stream.Command{Op: stream.OpPublish, Name: name, ID: id, Snapshot: &stream.Published{At: 6, Records: 2, Digest: "d", Size: 3}, Data: []byte("all")})
	h.data[name.Fold()], h.data[name.Snapshot()] = "2,\n", "all"
	backup, bare := h.backUp().copy(nil), h.copy(onlyObjects)
	for _, n := range []stream.Name{name.Fold(), name.Snapshot()} {
		h.write(n, 0, 3)
		h.expect(n, "0-3 lineage", backup)
		h.expect(n, "", bare)
	}
}

func TestTheDigestJoinsObjectsOfSeveralPlaces(t *testing.T) {
	for _, records := range [][]string{{a, b, c}, {`"` + a[5:] + "\",\n", `"` + b[6:] + "\" ,\n", `"` + c[5:] + "\",\n"}} {
		for _, cut := range []uint64{150, 196, 197, 198, 199, 200} { // also within a separator
			h := ours(t).add(name, records[0], records[1]+records[2])
			h.write(name, 0, cut)
			first := h.copy(onlyObjects)
			key := h.write(name, cut, 250)
			second := h.copy(func(k string) bool { return k == key })
			h.write(name, 0, 250) // the rest stays in memory
			h.expect(name, fmt.Sprintf("0-%d digest, %d-250 digest", cut, cut), second, first)
			h.expect(name, "", first)
		}
	}
}

func TestTheDigestTakesTrimmedBytesFromOldObjects(t *testing.T) {
	h := ours(t).add(name, a).flush()
	key := h.add(name, b, c).write(name, 100, 300)
	all, untrimmed := h.copy(onlyObjects), h.copy(func(k string) bool { return k == key })
	h.trim(150).compact()
	h.expect(name, "150-300 digest", all)
	h.expect(name, "", untrimmed)
}

func TestATrimThatRestartsTheDigest(t *testing.T) {
	h := ours(t).add(name, a, b)
	old := h.flush().copy(onlyObjects)
	h.trim(195).compact().expect(name, "195-200 digest", old)
}

func TestTheDigestChoosesAmongHistories(t *testing.T) {
	h, other := ours(t), begin(t, "other", "theirs", random)
	var want []string
	for i := range 8 { // more combinations than are tried
		h.add(name, a).flush()
		other.add(name, x).flush()
		want = append(want, fmt.Sprintf("%d-%d digest", i*100, i*100+100))
	}
	old := h.copy(onlyObjects)
	h.compact().expect(name, strings.Join(want, ", "), other.copy(nil), old)
}

func TestABackupFromBeforeARestore(t *testing.T) {
	for recorded, want := range map[bool]string{true: "50-200 lineage", false: ""} {
		continued := ours(t).add(name, a, b).backUp().add(name, x).backUp().copy(nil)
		h := ours(t).add(name, a, b).backUp().restore(1000, recorded).add(name, c).trim(50)
		h.compact().expect(name, want, continued)
	}
	// The backup's digest leads to the stream's through the bytes in memory, or the other way
	// round.
	h := ours(t).add(name, a, b)
	earlier := h.backUp().copy(nil)
	h.restore(1000, false).trim(50).compact().add(name, c).expect(name, "50-200 digest", earlier)
	later := ours(t).add(name, a, b).trim(50).add(name, x).compact().backUp().copy(nil)
	h = ours(t).add(name, a, b).restore(1000, false).trim(50).compact()
	h.expect(name, "50-200 digest", later)
}

// Each pair has the same name, incarnation, time of creation and positions, and in the first round
// the same keys too.
func TestNothingIsTakenFromAnotherHistory(t *testing.T) {
	for _, first := range []uint64{counted, random} {
		common := func(t *testing.T) *history { return begin(t, "ours", "leader", first).add(name, a).backUp() }
		pairs := map[string]func(t *testing.T) (h, other *history){
			"an unrelated cluster": func(t *testing.T) (_, _ *history) {
				return common(t), begin(t, "other", "theirs", first).add(name, a).backUp()
			},
			"a rollback of disk and store": func(t *testing.T) (_, _ *history) {
				return common(t).lead(3, "after"), common(t).lead(3, "before")
			},
			"a rollback within a term":  func(t *testing.T) (_, _ *history) { return common(t).lead(3, "after"), common(t) },
			"the original of a restore": func(t *testing.T) (_, _ *history) { return common(t).restore(1000, true), common(t) },
			"a restore of this cluster": func(t *testing.T) (_, _ *history) { return common(t), common(t).restore(1000, true) },
			"two restores of one state": func(t *testing.T) (_, _ *history) {
				return common(t).restore(1000, true), common(t).restore(2000, true)
			},
		}
		for kind, pair := range pairs {
			for _, then := range []string{"nothing", "a trim", "a compaction", "a restore"} {
				t.Run(fmt.Sprintf("%s, then %s, from %x", kind, then, first), func(t *testing.T) {
					h, other := pair(t)
					h.add(name, b).flush()
					unflushed := other.add(name, x).disk()
					other.backUp()
					switch then {
					case "a trim":
						h.trim(100)
					case "a compaction":
						h.trim(100).compact()
					case "a restore":
						h.restore(3000, true).trim(100)
					}
					for _, place := range []search.Place{other.copy(nil), other.copy(onlyObjects), other.disk(), unflushed} {
						must(t, search.New(place).Find(t.Context(), h.wants(name), h.read, func(_ int, found []search.Found) error {
							for _, f := range found {
								if string(f.Data) != h.data[name][f.From:f.To] {
									t.Errorf("[%d, %d) by %s has other bytes", f.From, f.To, f.Proof)
								}
							}
							return nil
						}))
					}
				})
			}
		}
	}
}

func TestARecreatedNameIsAnotherStream(t *testing.T) {
	h := ours(t).add(name, a[:50], a[50:])
	old := h.backUp().copy(nil)
	h.apply(stream.Command{Op: stream.OpDelete, Name: name})
	h.add(name, a).flush().expect(name, "", old)
}

func TestTheDigestRefutesAKey(t *testing.T) {
	other := ours(t).add(name, x).flush().copy(onlyObjects)
	other.Own = true
	ours(t).add(name, a).flush().expect(name, "", other)
}

// After a rollback, another leader may have had the same term, and nearby numbers.
func TestATermProvesNothing(t *testing.T) {
	for _, first := range []uint64{random, counted} {
		h := begin(t, "ours", "leader", first).add("v1/other", a).backUp().add(name, a).flush()
		trimmed := coldobject.ID{Object: h.next - 1}.Key()
		garbage := h.add(name, b).flush().copy(func(key string) bool { return key != trimmed })
		h.trim(150).compact().expect(name, "", garbage)
	}
}

func TestIntactBlocksOfDamagedCopiesAreJoined(t *testing.T) {
	const block = coldobject.BlockSize
	h := ours(t).add(name, a, strings.Repeat("0123456789", 20_000))
	key := h.trim(100).write(name, 100, 200_100)
	damaged := func(offset int) search.Place {
		data, _, err := h.store.Read(t.Context(), key, 1<<20)
		must(t, err)
		data[offset] ^= 0xff
		place := h.copy(nil)
		must(t, place.Store.Put(t.Context(), key, data))
		return place
	}
	second, third := damaged(block+100), damaged(2*block+100)
	third.Name = "another copy"
	h.expect(name, "100-65636 key, 131172-200100 key", second)
	h.expect(name, "100-65636 key, 65636-131172 key, 131172-200100 key", second, third)
}

func TestWhatAKeyProves(t *testing.T) {
	const no, maybe, same = search.Unrelated, search.Plausible, search.Same
	wants := map[uint64][]search.Match{counted: {same, maybe, no, no, no, no, no, same, maybe}, random: {same, same, same, same, no, same, no, same, same}}
	for _, first := range []uint64{counted, random} {
		h := begin(t, "ours", "leader", first).add(name, a).flush()
		identified, own := h.copy(nil), h.copy(onlyObjects)
		own.Own = true
		rolledBack := begin(t, "ours", "before", first).add(name, x).backUp().copy(nil)
		rolledBack.Own = true
		disk := h.copy(onlyObjects)
		disk.SameCluster = true
		trusted, mixed := own, h.backUp().copy(nil)
		trusted.Trusted, mixed.Mixed = true, true
		s := search.New(h.copy(nil), own, identified, disk, h.copy(onlyObjects), rolledBack, begin(t, "other", "theirs", first).copy(nil), trusted, mixed)
		w := h.wants(name)[0]
		for place, want := range wants[first] {
			if got, err := s.Match(t.Context(), place, w.Origin, w.Object.PrivateKey()); got != want || err != nil {
				t.Errorf("%s in place %d: %v, %v", w.Object.Key(), place, got, err)
			}
		}
	}
}

func TestEachIndexIsReadOnceAndInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 100
		h := ours(t)
		for i := range streams {
			h.add(stream.Name(fmt.Sprint("v1/s", i)), a)
		}
		far := &objstoretest.Distant{Conditional: h.flush().copy(onlyObjects).Store.(objstore.Conditional)}
		var wants []search.Want
		for i := range streams {
			n := stream.Name(fmt.Sprint("v1/s", i))
			h.write(n, 0, 100)
			wants = append(wants, h.wants(n)...)
		}
		next := 0
		must(t, search.New(search.Place{Store: far}).Find(t.Context(), wants, nil, func(i int, found []search.Found) error {
			if i != next || len(found) != 1 {
				t.Errorf("call %d is for want %d, with %d parts", next, i, len(found))
			}
			next++
			return nil
		}))
		if requests := far.Take(onlyObjects); next != streams || len(requests) != 2*streams || requests.Waves() > 2 {
			t.Errorf("%d wants took %d requests in %d waves", next, len(requests), requests.Waves())
		}
	})
}

type failing struct{ objstore.Store }

func (f failing) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if onlyObjects(key) {
		return 0, objstore.ErrUnavailable
	}
	return f.Store.Get(ctx, key, dst, offset)
}

func TestErrorsAreNoAbsence(t *testing.T) {
	h := ours(t).add(name, a).backUp()
	ignore, w := func(int, []search.Found) error { return nil }, h.wants(name)[0]
	s := search.New(search.Place{Store: failing{h.store}})
	if err := s.Find(t.Context(), []search.Want{w}, nil, ignore); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("a failing store: %v", err)
	}
	long, garbled := w, w
	long.To, garbled.Digest = 101, []byte{1}
	for i, wants := range [][]search.Want{{w, w}, {long}, {garbled}} {
		if err := s.Find(t.Context(), wants, nil, ignore); !errors.Is(err, search.ErrWant) {
			t.Errorf("wants %d: %v", i, err)
		}
	}
}

func TestAWantSurvivesJSON(t *testing.T) {
	want := ours(t).add(name, a).restore(1000, true).flush().wants(name)[0]
	encoded, err := json.Marshal(want)
	must(t, err)
	var got search.Want
	if must(t, json.Unmarshal(encoded, &got)); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v became %+v", want, got)
	}
}

// Release 0.6 has written a key before and after a rollback. The trim leaves the digest without the
// first bytes.
func TestAReusableKeyProvesNothingAmongOldVersions(t *testing.T) {
	history := func(last string) *history {
		h := begin(t, "ours", "leader", counted).add(name, a).flush()
		return h.add(name, last).trim(100).backUp()
	}
	h, key := history(b), coldobject.ID{Object: counted + 1}.Key()
	first := coldobject.ID{Object: counted}.Key()
	good, _, err := h.store.Read(t.Context(), key, 1<<20)
	must(t, err)
	other, _, err := history(x).store.Read(t.Context(), key, 1<<20)
	must(t, err)
	version := func(content []byte, withBackup bool) search.Place {
		p := h.copy(func(k string) bool { return withBackup && k != first })
		must(t, p.Store.Put(t.Context(), key, content))
		p.Own, p.Mixed = true, true
		return p
	}
	for _, withBackup := range []bool{false, true} {
		h.expect(name, "", version(other, withBackup))
		h.expect(name, "", version(other, withBackup), version(good, false))
	}
	unmixed := version(good, true)
	unmixed.Mixed = false
	h.expect(name, "100-200 lineage", unmixed)
	h.expect(name, "100-200 digest", version(other, false), version(good, false), h.copy(func(k string) bool { return k == first }))
}

func TestBlocksWithoutAnIndexNeedARandomKeyOrTheDigest(t *testing.T) {
	const block = coldobject.BlockSize
	long := strings.Repeat("0123456789", 20_000)
	// cached returns a cache that has the first n bytes of the only object.
	cached := func(h *history, n int) search.Place {
		key := h.wants(name)[0].Object.Key()
		data, _, err := h.store.Read(t.Context(), key, 1<<20)
		must(t, err)
		p := search.Place{Store: newStore(t), Own: true, Partial: true}
		must(t, p.Store.Put(t.Context(), key, data[:n]))
		return p
	}
	const two, all = 2 * (block + 8), 200_000 + 4*8
	for first, want := range map[uint64]string{random: "0-131072 key", counted: ""} {
		h := begin(t, "ours", "leader", first).add(name, long).flush()
		other := begin(t, "ours", "leader", first).add(name, "x"+long[1:]).flush()
		h.ends[name] = nil
		h.expect(name, want, cached(h, two))
		h.expect(name, "0-200000 digest", cached(h, all))
		h.expect(name, "", cached(other, all))
	}

	// Another copy has the index, and so the record ends.
	h := ours(t).add(name, a, long).flush()
	key, damaged := h.wants(name)[0].Object.Key(), h.copy(nil)
	data, _, err := h.store.Read(t.Context(), key, 1<<20)
	must(t, err)
	data[50]++
	must(t, damaged.Store.Put(t.Context(), key, data))
	h.expect(name, "0-65536 digest, 65536-200100 key", cached(h, two), damaged)
}

// disk returns a copy of the history's data directory.
func (h *history) disk() search.Place {
	p := h.copy(onlyObjects)
	p.Replicas = []*search.Replica{{Lineage: slices.Clone(h.lineage), State: h.m.Freeze()}}
	return p
}

func TestADataDirectoryProvesItsObjectsAndUnflushedBytes(t *testing.T) {
	h := ours(t).add(name, a).flush().add(name, b, c)
	older := h.disk()
	h.lead(3, "next").add(name, x).trim(50).compact().expect(name, "50-100 lineage, 100-300 lineage", older)
	h.trim(150).compact().expect(name, "150-300 lineage", older)

	rolledBack := ours(t).add(name, a).flush().lead(3, "next")
	rolledBack.add(name, x, x).trim(50).compact().expect(name, "", older)
	restored := ours(t).add(name, a).flush().add(name, b).restore(1000, true)
	restored.add(name, x).trim(150).compact().expect(name, "150-200 lineage", older)
}

// split continues the state in a child, whose parent has the given origin.
func (h *history) split(parent *search.Origin) *history {
	h.origin, h.lineage = *search.NewOrigin(h.id, 1, nil, nil), manifest.Lineage{{}}
	h.origin.Inherit(parent)
	return h.lead(6000, "child")
}

// A restore may combine a child's root with its parent's from before the split. The child then has
// commands of the parent that the recorded lineage lacks, and another history may have others.
func TestAParentsOlderLineageProvesNoLaterState(t *testing.T) {
	h := ours(t).add(name, a).flush()
	earlier, root := h.disk(), search.NewOrigin(h.id, 0, h.lineage, nil)
	deposed := ours(t).add(name, a).flush().add(name, x).disk()
	started := ours(t).add(name, a).flush().lead(3, "copy").add(name, x).backUp().copy(nil)
	h.lead(3, "next").add(name, b).split(root).restore(1000, true).add(name, c).trim(50).compact()
	restoredParent := search.NewOrigin(h.id, 0, nil, root.Ancestors())
	for _, logs := range [][]search.Log{h.origin.Logs, h.origin.Logs[:1]} { // not all may fit
		h.origin = *search.NewOrigin(h.id, 1, nil, (&search.Origin{Logs: logs}).Ancestors())
		h.origin.Inherit(restoredParent)
		h.expect(name, "", deposed)
		h.expect(name, "", started)
		h.expect(name, "50-100 lineage", earlier)
	}
}

func TestASplitAfterARestoreKeepsTheProofOfLaterStates(t *testing.T) {
	later := ours(t).add(name, a, x).disk()
	h := ours(t).add(name, a).restore(1000, true)
	h.split(search.NewOrigin(h.id, 0, h.lineage, h.origin.Ancestors()))
	h.add(name, b).trim(50).compact().expect(name, "50-100 lineage", later)
}
