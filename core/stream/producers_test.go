package stream

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/base/feature"
	"ursula/integration/lib/testtier/property"
)

// TestProducersBehaveLikeTheirModel compares the tables with a plain map under the rule that counts
// both kinds together, on both sides of the number from which one is a tree. Clones that were left
// behind must not change.
func TestProducersBehaveLikeTheirModel(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		x := &producersExperiment{model: map[string]producer{}, limit: rapid.IntRange(1, 3*fewProducers).Draw(t, "limit")}
		t.Repeat(map[string]func(*rapid.T){
			"append":  x.append,
			"append2": x.append,
			"crowd": func(t *rapid.T) {
				for range fewProducers {
					x.append(t)
				}
			},
			"clock": func(t *rapid.T) { x.now += rapid.Int64Range(-1000, producerRetention).Draw(t, "by") },
			"clone": func(t *rapid.T) {
				x.frozen, x.was = x.table, x.list(&x.table)
				x.table = x.table.clone()
			},
			"": x.check,
		})
	})
}

type producersExperiment struct {
	table  producers
	model  map[string]producer
	limit  int
	now    int64
	frozen producers
	was    []producer
}

func (x *producersExperiment) append(t *rapid.T) {
	id := fmt.Sprint(rapid.SampledFrom([]string{"Producer-", TemporaryPrefix, "producer-"}).Draw(t, "kind"), rapid.IntRange(0, 4*fewProducers).Draw(t, "id"))
	was, known := x.model[id]
	p := x.table.find(id)
	if known != (p != nil) || known && *p != was {
		t.Fatalf("%s is remembered as %+v, want %+v", id, p, was)
	}
	if !known && (x.table.makeRoom(id, Limits{x.limit}, x.now, feature.Identity-1) == nil) != x.makeRoom() {
		t.Fatalf("room for one more of %d, limit %d, at %d: the model disagrees", len(x.model), x.limit, x.now)
	}
	if !known && len(x.model) >= x.limit {
		return
	}
	now := producer{id: id, seq: was.seq + 1, next: was.next + 3, used: x.now}
	if known {
		now.used = max(was.used, x.now)
	}
	x.table.accept(p, now.tuple(), now.next, x.now, nil)
	x.model[id] = now
}

func (x *producersExperiment) makeRoom() bool {
	if len(x.model) < x.limit {
		return true
	}
	oldest := slices.MinFunc(slices.Collect(maps.Values(x.model)), func(a, b producer) int {
		return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.id, b.id))
	})
	if idle := x.now - oldest.used; idle < producerRetention && idle > -producerRetention {
		return false
	}
	delete(x.model, oldest.id)
	return true
}

func (x *producersExperiment) list(t *producers) (all []producer) {
	t.each(func(p *producer) { all = append(all, *p) })
	return all
}

func (x *producersExperiment) check(t *rapid.T) {
	want := slices.SortedFunc(maps.Values(x.model), func(a, b producer) int { return cmp.Compare(a.id, b.id) })
	if got := x.list(&x.table); !slices.Equal(got, want) || x.table.len() != len(want) {
		t.Fatalf("table has %+v, want %+v", got, want)
	}
	if got := x.list(&x.frozen); !slices.Equal(got, x.was) {
		t.Fatalf("a table that was cloned changed to %+v, from %+v", got, x.was)
	}
}

// BenchmarkProducers is what a stream's producers add to an append: of one that is known,
// of a new one that takes the place of the oldest, and of the first after a snapshot.
func BenchmarkProducers(b *testing.B) {
	for _, n := range []int{1, 100, 10_000} {
		var t producers
		ids := make([]string, n)
		now := int64(0)
		use := func(id string) {
			now += producerRetention
			known := t.find(id)
			if known == nil && t.makeRoom(id, Limits{n}, now, feature.Newest) != nil {
				b.Fatal("no room")
			}
			t.accept(known, Producer{ID: id}, 1, now, nil)
		}
		for i := range ids {
			ids[i] = fmt.Sprintf("%08x-9a51-4c3e", uint32(i)*2654435761)
			use(ids[i])
		}
		for name, step := range map[string]func(i int){
			"known": func(i int) { use(ids[i%n]) },
			"clone": func(i int) { t = t.clone(); use(ids[i%n]) },
		} {
			b.Run(fmt.Sprintf("%s/%d", name, n), func(b *testing.B) { repeat(b, step) })
		}
		b.Run(fmt.Sprintf("new/%d", n), func(b *testing.B) { repeat(b, func(i int) { use(fmt.Sprint(i)) }) })
	}
}

func repeat(b *testing.B, step func(i int)) {
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		step(i)
	}
}
