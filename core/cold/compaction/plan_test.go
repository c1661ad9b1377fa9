package compaction_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/core/cold/compaction"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// group is the flushed part of a group, with objects that have no bytes.
type group struct {
	streams []*stream.Flushed // sorted by name; the ID is the index
	now     int64
	objects uint64

	marks compaction.Marks
	asked int // number of objects in the last call of EachFlushedTo

	data, uploaded uint64
}

func newGroup(streams int) *group {
	g := &group{}
	for i := range streams {
		g.streams = append(g.streams, &stream.Flushed{Name: stream.Name(fmt.Sprintf("v1/%06d", i)), ID: uint64(i)})
	}
	return g
}

func (g *group) EachObject(visit func(uint64, stream.Live)) {
	all := map[uint64]stream.Live{}
	for _, s := range g.streams {
		from := s.From
		for _, p := range s.Extents {
			l := all[p.Object]
			all[p.Object], from = stream.Live{Ranges: l.Ranges + 1, Bytes: l.Bytes + int64(p.To-from), Names: l.Names + int64(len(s.Name))}, p.To
		}
	}
	for object, live := range all {
		visit(object, live)
	}
}

func (g *group) EachFlushedTo(objects map[uint64]bool, visit func(*stream.Flushed) bool) {
	g.asked = len(objects)
	g.eachWithMore(0, visit)
}

func (g *group) EachFragmented(visit func(*stream.Flushed) bool) {
	g.eachWithMore(stream.FewRanges, visit)
}

func (g *group) eachWithMore(places int, visit func(*stream.Flushed) bool) {
	for _, s := range g.streams {
		if len(s.Extents) > places && !visit(s) {
			return
		}
	}
}

// flush puts size more bytes of a stream into the newest object.
func (g *group) flush(s *stream.Flushed, size uint64) {
	s.Touched = g.now
	s.Extents = append(s.Extents, stream.Extent{To: tail(s) + size, Object: g.objects})
	g.data += size
	g.uploaded += size
}

func tail(s *stream.Flushed) uint64 {
	if len(s.Extents) == 0 {
		return 0
	}
	return s.Extents[len(s.Extents)-1].To
}

// compact carries out plans until all is well.
func (g *group) compact(t *testing.T) {
	t.Helper()
	for range 10_000 {
		copies := compaction.Plan(g, g.now, g.marks, compaction.MaxBytes)
		if len(copies) == 0 {
			return
		}
		g.carryOut(t, copies)
	}
	t.Fatal("there is always something to copy")
}

func (g *group) carryOut(t *testing.T, copies []compaction.Copy) {
	t.Helper()
	g.objects++
	for _, c := range copies {
		s := g.streams[c.ID]
		i := slices.Index(s.Extents, c.Extents[0])
		if !slices.Equal(c.Extents, s.Extents[i:][:len(c.Extents)]) {
			t.Fatalf("%+v is no part of %+v", c, s)
		}
		s.Extents = slices.Replace(s.Extents, i, i+len(c.Extents), stream.Extent{To: c.To(), Object: g.objects})
		g.uploaded += c.To() - c.From
	}
}

// writing is a way in which streams are written.
type writing struct {
	flushes int
	streams int
	share   float64 // fraction of the streams that are in a flush
	size    float64 // size of a typical piece, in bytes
	spread  float64 // spread of sizes, as a power of ten
	every   int     // flushes between two looks at the group
}

func anyWriting(r *rand.Rand) writing {
	return writing{
		flushes: int(math.Pow(10, 0.5+2.2*r.Float64())), streams: 1 + r.IntN(1+r.IntN(100)), share: 0.01 + r.Float64(),
		size: math.Pow(10, 6*r.Float64()), spread: 2 * r.Float64(), every: 1 + r.IntN(20),
	}
}

func (w writing) carryOut(t *testing.T, r *rand.Rand) *group {
	g := newGroup(w.streams)
	for i := range w.flushes {
		g.now += 300_000
		g.objects++
		for _, s := range g.streams {
			if w.streams == 1 || r.Float64() < w.share {
				g.flush(s, 1+uint64(w.size*math.Pow(10, w.spread*(r.Float64()-0.5))))
			}
		}
		if i%w.every == 0 {
			g.compact(t)
		}
	}
	return g
}

// However streams are written, a reader needs few requests for them afterwards, and their bytes
// were not copied often.
func TestFewReadsForFewCopies(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := anyWriting(r)
		g := w.carryOut(t, r)
		g.now += g.now/2 + 3*3600_000
		g.compact(t)
		most := 3 + max(0, math.Ceil(math.Log10(float64(w.flushes)/100)))
		if got := float64(g.uploaded) / float64(g.data); got > most {
			t.Errorf("seed %d, %+v: %.2f times the data is uploaded, not %.0f", seed, w, got, most)
		}
		for _, s := range g.streams {
			if reads := len(s.Extents); reads > 4+int(tail(s)>>23) {
				t.Errorf("seed %d, %+v: %d reads for %d bytes", seed, w, reads, tail(s))
			}
		}
	}
}

// Ranges of so many streams that a command has no room for all of them lie in several objects, and
// stay there.
func TestManyTinyStreams(t *testing.T) {
	testtier.Slow(t)
	w := writing{flushes: 14, streams: 30_000, share: 0.5, size: 10, every: 1}
	g := w.carryOut(t, rand.New(rand.NewPCG(1, 0)))
	g.now += 24 * 3600_000
	g.compact(t)
	objects := map[uint64]bool{}
	for _, s := range g.streams {
		for _, p := range s.Extents {
			objects[p.Object] = true
		}
	}
	if times := float64(g.uploaded) / float64(g.data); len(objects) > 15 || times > 4 {
		t.Errorf("%d objects; %.1f times the data is uploaded", len(objects), times)
	}
}

// After a split, all objects of a group are stale. A plan that took more of them than it can empty
// would look for the streams of all, and so read most of the group.
func TestPlanEmptiesTheObjectsThatItTakes(t *testing.T) {
	const objects, ranges = 10, 5000
	g := newGroup(objects * ranges)
	g.marks.Stale = map[uint64]bool{}
	for i, s := range g.streams {
		g.objects = uint64(1 + i%objects)
		g.marks.Stale[g.objects] = true
		g.flush(s, 64)
	}
	copied := map[uint64]int{}
	for _, c := range compaction.Plan(g, g.now, g.marks, compaction.MaxBytes) {
		copied[c.Extents[0].Object]++
	}
	if len(copied) < 2 || len(copied) != g.asked {
		t.Errorf("a plan looks for the streams of %d objects, and copies from %d", g.asked, len(copied))
	}
	for object, n := range copied {
		if n != ranges {
			t.Errorf("a plan copies %d of the %d ranges in object %d", n, ranges, object)
		}
	}
}

func TestPlanTakesPartOfABacklogOfSmallObjects(t *testing.T) {
	const objects, ranges = 40, 2500
	g := newGroup(objects * ranges)
	for i, s := range g.streams {
		g.objects = uint64(1 + i%objects)
		g.flush(s, 64)
	}
	if plan := compaction.Plan(g, g.now, g.marks, compaction.MaxBytes); len(plan) == 0 || g.asked != 12 {
		t.Errorf("a plan with %d copies looks for the streams of %d objects", len(plan), g.asked)
	}
}
