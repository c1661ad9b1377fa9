package node

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"ursula/core/node/replica"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// Subscriptions ask for the streams below a prefix, of all groups, and get each once. More streams
// have expired than a list looks at under one lock.
func TestStreamsByPrefix(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	onEachEngine(t, func(t *testing.T, n *Node) {
		for i := range 6 * replica.MaxListed {
			c := creation(stream.Name(fmt.Sprint("v1/room/0/", i)), octets)
			c.Expiry = stream.Expiry{TTL: 600}
			mustCreate(t, n, c)
		}
		time.Sleep(12 * time.Minute) // they are kept for a while, in case the clock is wrong
		want := make(map[string]int)
		for i := range 3 * replica.MaxListed {
			path := fmt.Sprint("room/", i)
			want[path] = 1
			mustCreate(t, n, creation(stream.Name("v1/"+path), octets))
		}
		for _, name := range []stream.Name{"v1/room", "v1/rooms/1", "v1/a", "v1/z"} {
			mustCreate(t, n, creation(name, octets))
		}
		for prefix, others := range map[string][]string{"room/": nil, "room": {"room", "rooms/1"}, "": {"room", "rooms/1", "a", "z"}, "zz": nil} {
			got := make(map[string]int)
			err := eachListed(t.Context(), n, "v1/"+prefix, func(info stream.Info) bool {
				got[info.Name.Path()]++
				return true
			})
			all := make(map[string]int)
			if prefix != "zz" {
				all = maps.Clone(want)
			}
			for _, path := range others {
				all[path] = 1
			}
			if err != nil || !maps.Equal(got, all) {
				t.Errorf("%q: %d streams, want %d (%v): %v", prefix, len(got), len(all), err, slices.Sorted(maps.Keys(got))[:min(5, len(got))])
			}
		}
	})
}
