package compaction_test

import (
	"math/rand/v2"
	"runtime"
	"testing"

	"ursula/core/cold/compaction"
	"ursula/core/stream"
)

// longIdle is a group with one idle stream, whose ranges of 2 to 6 MiB are each in a full object.
type longIdle struct{ *group }

func newLongIdle(ranges int) longIdle {
	g, random := newGroup(1), rand.New(rand.NewPCG(1, 1))
	for range ranges {
		g.objects++
		g.flush(g.streams[0], 2<<20+random.Uint64N(4<<20))
	}
	g.now += 24 * 3600_000
	return longIdle{g}
}

func (g longIdle) EachObject(visit func(uint64, stream.Live)) {
	for object := range g.objects {
		visit(object+1, stream.Live{Ranges: 2, Bytes: 8 << 20})
	}
}

func TestPlanOnlyPassesOverALongStream(t *testing.T) {
	var first []compaction.Copy
	for _, ranges := range []int{5000, 20_000} {
		g := newLongIdle(ranges)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		plan := compaction.Plan(g, g.now, g.marks, compaction.MaxBytes)
		runtime.ReadMemStats(&after)
		if each := int(after.TotalAlloc-before.TotalAlloc) / ranges; each > 32 || len(plan) == 0 {
			t.Fatalf("%d ranges: a plan with %d copies allocates %d bytes for each range", ranges, len(plan), each)
		}
		if first == nil {
			first = plan
		}
		// A search of the whole stream would find other joins in a longer one.
		if len(plan) != len(first) || plan[len(plan)-1].To() != first[len(first)-1].To() {
			t.Errorf("the end of the stream changes the plan for its beginning: %+v and %+v", first, plan)
		}
	}
}

// The stream is longer than the part that one plan searches.
func TestALongIdleStreamIsCopiedAboutOnce(t *testing.T) {
	g := newLongIdle(1500)
	for {
		plan := compaction.Plan(g, g.now, g.marks, compaction.MaxBytes)
		if len(plan) == 0 {
			break
		}
		g.carryOut(t, plan)
	}
	s := g.streams[0]
	copies := float64(g.uploaded-g.data) / float64(g.data)
	t.Logf("each byte is copied %.2f times", copies)
	if len(s.Extents) > 4+int(tail(s)>>23) || copies > 1.1 {
		t.Errorf("%d reads for %d bytes", len(s.Extents), tail(s))
	}
}

// The caller keeps only the sizes that the last plan has asked for, and reads each other one from
// the store.
func TestAFullPlanAsksForAllSizes(t *testing.T) {
	for _, objects := range []int{20, 200} {
		g, asked := newLongIdle(objects), 0
		g.marks.Size = func(uint64) int64 {
			asked++
			return compaction.MaxBytes
		}
		if plan := compaction.Plan(g, g.now, g.marks, compaction.MaxBytes); len(plan) == 0 || asked != objects {
			t.Errorf("a plan with %d copies asks for the sizes of %d of %d objects", len(plan), asked, objects)
		}
	}
}
