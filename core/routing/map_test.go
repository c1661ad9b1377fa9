package routing

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/stream"
	"ursula/core/stream/slot"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/testtier/property"
)

// The placement is part of the data format. If this test fails, existing
// clusters would lose sight of their streams.
func TestPlacementNeverChanges(t *testing.T) {
	m := NewMap(1024)
	for name, want := range map[stream.Name]uint32{
		"v1/a":                  638,
		"v1/documents/42":       673,
		"bucket/stream":         304,
		"bucket/agent-7/events": 355,
	} {
		if got := m.Group(name); got != want {
			t.Errorf("Group(%q) = %d, want %d", name, got, want)
		}
	}
	if got := m.Home("sub/1"); got != 572 {
		t.Errorf("Home = %d, want 572", got)
	}
}

func TestAffinityKeepsStreamsTogether(t *testing.T) {
	m := NewMap(64)
	first := m.Group("bucket/agent-7/events")
	for i := range 100 {
		if got := m.Group(stream.Name(fmt.Sprintf("bucket/agent-7/s%d", i))); got != first {
			t.Fatalf("stream %d of the same affinity key is in group %d, not %d", i, got, first)
		}
	}
}

func TestStreamsSpreadOverAllGroups(t *testing.T) {
	m := NewMap(16)
	count := make([]int, m.Groups())
	for i := range 16000 {
		count[m.Group(stream.Name(fmt.Sprintf("v1/s%08d", i)))]++
	}
	for g, n := range count {
		if n < 800 || n > 1200 {
			t.Errorf("group %d has %d of 16000 streams", g, n)
		}
	}
}

// The map and the groups' own shares agree in random splits, and each map reads back.
func TestSplitsMakeMaps(t *testing.T) {
	testtier.Slow(t)
	property.Check(t, func(t *rapid.T) {
		m := NewMap(rapid.SampledFrom([]uint32{1, 3, 64}).Draw(t, "groups"))
		for range rapid.IntRange(0, 8).Draw(t, "splits") {
			from := rapid.Uint32Range(0, uint32(m.Groups()-1)).Draw(t, "from")
			before := m
			next, number, err := m.Reserve(from, rapid.IntRange(0, 9).Draw(t, "all") == 0)
			if err != nil {
				continue
			}
			name := stream.Name("v1/" + rapid.StringMatching("[a-z]{1,9}").Draw(t, "name"))
			if next.Group(name) != before.Group(name) || next.Version != before.Version+1 {
				t.Fatal("a reservation moves slots")
			}
			if _, _, err := next.Reserve(from, false); !errors.Is(err, ErrFull) {
				t.Fatalf("two splits of one group: %v", err)
			}
			m = readBack(t, next)
			if rapid.IntRange(0, 4).Draw(t, "later") > 0 {
				m = readBack(t, m.Split(from))
				if was, is := before.Group(name), m.Group(name); was != is && (was != from || is != number) {
					t.Fatalf("%s went from %d to %d in the split of %d into %d", name, was, is, from, number)
				}
			}
		}
	})
}

func readBack(t *rapid.T, m *Map) *Map {
	data, err := m.Encode()
	if err != nil {
		t.Fatal(err)
	}
	again, err := DecodeMap(data)
	if err != nil || !reflect.DeepEqual(again, m) {
		t.Fatalf("%s reads back as %+v, %v", data, again, err)
	}
	return again
}

func TestInvalidMaps(t *testing.T) {
	for _, data := range []string{
		``, `{}`, `{"format":2,"first":1,"groups":[[0,1,0,0]]}`, `{"format":1,"first":2,"groups":[[0,1,0,0]]}`,
		`{"format":1,"first":2,"groups":[[0,1,0,0],[0,1,0,0]]}`, // one twice, one never
		`{"format":1,"first":1,"groups":[[0,2,0,0]]}`,           // half of the slots
		`{"format":1,"first":1,"groups":[[0,1,0,0],[0,2,1,0]]}`, // some twice
		`{"format":1,"first":1,"groups":[[0,1,0,5000]]}`, `{"format":1,"first":1,"groups":[[0,-1,0,0]]}`,
		`{"format":1,"first":1,"groups":[[0,3,0,0]]}`, `{"format":1,"first":1,"groups":[[0,1,0,0,1]]}`,
	} {
		if _, err := DecodeMap([]byte(data)); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", data, err)
		}
	}
}

func BenchmarkMapGroup(b *testing.B) {
	m := NewMap(16)
	for b.Loop() {
		m.Group("v1/documents/some-document")
	}
	if m.At(0).Share != slot.First(16, 0) {
		b.Fatal("the map has changed")
	}
}

// A planned split can wait for a checkpoint, and quotas must go on counting meanwhile.
func TestAPlannedGroupIsNotMadeYet(t *testing.T) {
	planned, _, err := NewMap(2).Reserve(1, false)
	if got := fmt.Sprint(planned.Created(), planned.Split(1).Created()); err != nil || got != "[0 1] [0 1 2]" {
		t.Errorf("before and after the split: %s, %v", got, err)
	}
}
