package cold_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier/property"
)

// TestReadsEqualWhatWasFlushed appends, flushes, evicts and deletes at random,
// in random record sizes, and reads random ranges back.
func TestReadsEqualWhatWasFlushed(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		n := newNode(t, faultfs.New())
		g := newFakeGroup(rapid.Uint32Range(0, 99999).Draw(t, "group"), n.budget)
		names := []stream.Name{"v1/a", "v1/b/c", "bucket/ü"}
		name := rapid.SampledFrom(names)
		size := rapid.SampledFrom([]int{1, 10, 300, 65535, 65536, 65537, 200_000})
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				k := size.Draw(t, "size")
				g.append(name.Draw(t, "name"), record(k+len(g.streams), k))
			},
			"flush": func(t *rapid.T) { flushOnce(t, n, g, rapid.Int64Range(1, 300_000).Draw(t, "max")) },
			"evict": func(t *rapid.T) { g.Evict(rapid.Int64Range(1, 100_000).Draw(t, "max")) },
			"read": func(t *rapid.T) {
				from := rapid.Uint64Range(0, 400_000).Draw(t, "from")
				to := from + rapid.Uint64Range(0, 200_000).Draw(t, "length")
				if err := n.check(t.Context(), g, name.Draw(t, "name"), from, to); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}

// flushOnce does what the flusher does, at a moment that the test chooses.
func flushOnce(t tester, n *node, g *fakeGroup, limit int64) {
	t.Helper()
	ranges, command := []coldobject.Range{}, stream.Flush{Object: g.NextObject()}
	for _, c := range g.Candidates(limit) {
		ranges = append(ranges, coldobject.Range{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Parts: c.Parts, Ends: c.Ends})
		command.Ranges = append(command.Ranges, stream.FlushedRange{Name: c.Name, ID: c.ID, From: c.From, To: c.To})
	}
	s, err := coldobject.Build(nil, coldobject.ID{Group: g.id, Object: command.Object}, ranges)
	if err != nil {
		t.Fatal(err)
	}
	for i := range command.Ranges {
		command.Ranges[i].Offset = s.Offsets[i]
	}
	if err := n.store.Put(t.Context(), s.ID.Key(), s.Parts...); err != nil {
		t.Fatal(err)
	}
	g.apply(command)
}

// flushed is a node with one stream of three blocks in one object.
func flushed(t *testing.T) (*node, *fakeGroup, fakeSpan) {
	n := newNode(t, faultfs.New())
	g := newFakeGroup(1, n.budget)
	for i := range 15 {
		g.append("v1/s", record(i, 10_000))
	}
	flushOnce(t, n, g, 1<<20)
	return n, g, g.streams["v1/s"].spans[0]
}

func TestDamageIsReportedWithItsPlace(t *testing.T) {
	n, g, span := flushed(t)
	key := coldobject.ID{Group: 1, Object: span.object}.Key()
	object, err := n.store.Stat(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []int64{70_000, object.Size - 60} { // second block, index
		if err := n.disk.FlipBit("cold/"+key, at, 3); err != nil {
			t.Fatal(err)
		}
		err := n.check(t.Context(), g, "v1/s", 0, 150_000)
		var damage *coldobject.CorruptionError
		if !errors.As(err, &damage) || damage.Object != key || damage.Offset > at {
			t.Errorf("damage at %d: %v", at, err)
		}
		if err := n.disk.FlipBit("cold/"+key, at, 3); err != nil {
			t.Fatal(err)
		}
	}
	n.checkAll(t, g)
	if got := n.reader.Damaged(); got != 2 {
		t.Errorf("%d objects were found damaged", got)
	}
	at := stream.Cold{Group: 1, Object: span.object, Offset: span.offset}
	pin, reads := n.reader.Pin(1), n.store.Stats()
	defer pin.Release()
	if _, err := pin.RecordEnds(t.Context(), at, "v1/s", 0, 1); err != nil || n.store.Stats() != reads {
		t.Errorf("an index that was read is read again, %v", err)
	}
}

func TestReadErrors(t *testing.T) {
	n, _, span := flushed(t)
	pin := n.reader.Pin(1)
	defer pin.Release()
	if _, err := pin.ReadSpan(t.Context(), stream.Cold{Group: 1, Object: 99}, 10); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("missing object: %v", err)
	}
	if _, err := pin.RecordEnds(t.Context(), stream.Cold{Group: 1, Object: 99}, "v1/s", 0, 1); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("index of a missing object: %v", err)
	}
	if _, err := pin.ReadSpan(t.Context(), stream.Cold{Group: 1, Object: span.object}, coldobject.MaxRead+1); !errors.Is(err, coldobject.ErrLimit) {
		t.Errorf("too long: %v", err)
	}
	for _, row := range []struct {
		name     stream.Name
		at       uint64
		from, to uint64
	}{{"v1/t", 0, 0, 1}, {"v1/s", 1 << 30, 0, 1}, {"v1/s", 0, 1, 2}, {"v1/s", 0, 0, span.to + 1}} {
		at := stream.Cold{Group: 1, Object: span.object, Offset: span.offset + row.at}
		if _, err := pin.RecordEnds(t.Context(), at, row.name, row.from, row.to); !errors.Is(err, coldobject.ErrNoRange) {
			t.Errorf("RecordEnds(%+v): %v", row, err)
		}
	}
}

func TestEmptyReadAndDoubleRelease(t *testing.T) {
	n, _, span := flushed(t)
	pin := n.reader.Pin(1)
	defer pin.Release()
	got, err := pin.ReadSpan(t.Context(), stream.Cold{Group: 1, Object: span.object}, 0)
	if err != nil || len(got.Parts) != 0 {
		t.Fatalf("empty read: %v, %v", got, err)
	}
	got.Release()
	got.Release()
	a, errA := pin.ReadSpan(t.Context(), stream.Cold{Group: 1, Object: span.object}, 5000)
	b, errB := pin.ReadSpan(t.Context(), stream.Cold{Group: 1, Object: span.object, Offset: 10_000}, 5000)
	if errA != nil || errB != nil || bytes.Equal(a.Parts[0], b.Parts[0]) {
		t.Fatalf("two reads share memory: %v, %v", errA, errB)
	}
}

func BenchmarkReadSpan(b *testing.B) {
	n, err := osNode(b)
	if err != nil {
		b.Fatal(err)
	}
	for _, length := range []int{256, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprint(length), func(b *testing.B) {
			b.SetBytes(int64(length))
			b.ReportAllocs()
			for b.Loop() {
				pin := n.Pin(1)
				got, err := pin.ReadSpan(b.Context(), stream.Cold{Group: 1, Object: 1, Offset: 70_000}, length)
				if err != nil {
					b.Fatal(err)
				}
				got.Release()
				pin.Release()
			}
		})
	}
}
