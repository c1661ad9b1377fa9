package node

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// Fifty writers send 40 tokens a second each, which would make a member of a cluster tick that is
// short of CPU.
func TestAStandaloneNodeWaitsForNoTick(t *testing.T) {
	const writers, gap = 50, 25 * time.Millisecond
	tune := func(o *Options) {
		o.ShortOfCPU = func() bool { return true }
		o.SleepUntil = func(time.Time) { t.Error("an append waits for a tick") }
	}
	onEachEngineWith(t, tune, func(t *testing.T, n *Node) {
		var all sync.WaitGroup
		for w := range writers {
			name := inGroup(n, uint32(w%4), fmt.Sprint("tokens-", w, "-"))
			mustCreate(t, n, creation(name, octets))
			time.Sleep(gap / writers)
			all.Go(func() {
				for range 12 {
					time.Sleep(gap)
					if _, err := n.Append(t.Context(), addition(name, octets, []byte("a"))); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
	})
}
