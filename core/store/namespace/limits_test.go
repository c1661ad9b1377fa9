package namespace_test

import (
	"errors"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/integration/lib/testtier/property"
)

func TestLimitsOfABucket(t *testing.T) {
	both := namespace.Settings{MaxStreams: 2, MaxBytes: 100}
	for _, c := range []struct {
		settings  namespace.Settings
		has, more namespace.Used
		full      bool
	}{
		{namespace.Settings{}, namespace.Used{Streams: 1 << 40, Bytes: 1 << 50}, namespace.Used{Streams: 1, Bytes: 1}, false},
		{both, namespace.Used{Streams: 1, Bytes: 90}, namespace.Used{Streams: 1, Bytes: 10}, false},
		{both, namespace.Used{Streams: 1, Bytes: 90}, namespace.Used{Streams: 1, Bytes: 11}, true},
		{both, namespace.Used{Streams: 2, Bytes: 0}, namespace.Used{Streams: 1}, true},
		{both, namespace.Used{Streams: 3, Bytes: 0}, namespace.Used{Bytes: 1}, false},
		{both, namespace.Used{Streams: 1, Bytes: 200}, namespace.Used{Streams: 1}, false},
	} {
		if err := c.settings.Admit(c.has, c.more); errors.Is(err, stream.ErrBucketFull) != c.full {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A total is exact if each group is counted once. Otherwise it never lets a bucket have more than
// the last one did.
func TestTotalsOfBuckets(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		const groups, nodes = 5, 3
		var last map[string]namespace.Used
		for range rapid.IntRange(1, 5).Draw(t, "rounds") {
			counts, exact := make([]namespace.Count, nodes), make(map[string]namespace.Used)
			once := true
			for id := range uint32(groups) {
				used := namespace.Used{Streams: rapid.Int64Range(0, 3).Draw(t, "streams"), Bytes: rapid.Int64Range(0, 99).Draw(t, "bytes")}
				exact["docs"] = exact["docs"].Plus(used)
				leaders := rapid.SampledFrom([]int{1, 1, 1, 1, 1, 1, 0, 2}).Draw(t, "leaders")
				once = once && leaders == 1
				first := rapid.IntRange(0, nodes-1).Draw(t, "leader")
				for i := range leaders {
					c := &counts[(first+i)%nodes]
					if c.Used == nil {
						c.Used = make(map[string]namespace.Used)
					}
					c.Groups, c.Used["docs"] = append(c.Groups, id), c.Used["docs"].Plus(used)
				}
			}
			total := namespace.Total(last, counts, []uint32{0, 1, 2, 3, 4})
			if once && !maps.Equal(total, exact) {
				t.Fatalf("%v, want %v", total, exact)
			}
			if now, before := total["docs"], last["docs"]; !once && (now.Streams < before.Streams || now.Bytes < before.Bytes) {
				t.Fatalf("%v after %v", now, before)
			}
			last = total
		}
	})
}
