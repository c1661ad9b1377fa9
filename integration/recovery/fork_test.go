package recovery

import (
	"context"
	"testing"
	"time"

	"ursula/integration/sim"
)

// TestAForkIsRestoredWithoutItsSource has the audit check a trimmed fork, which random histories
// rarely do.
func TestAForkIsRestoredWithoutItsSource(t *testing.T) {
	t.Parallel()
	const sourceGroup = 1
	s, counts := shape{1, true}, new(tally)
	p := s.plan(*firstSeed)
	counts.addAll(simulate(t, s, p, func(h *history) {
		add := func(name string, besideSource bool) *stream {
			for p.StartsIn(sourceGroup, name) != besideSource {
				name += "x"
			}
			added := newStream(name)
			h.model.streams = append(h.model.streams, added)
			return added
		}
		source, fork := add("source", true), add("fork", false)
		h.checkpoint()
		h.faults = append(h.faults, h.cluster.AddStoreFault(func(r sim.StoreRequest) sim.StoreFault {
			return sim.StoreFault{Refuse: r.Write && r.Concerns(sourceGroup)}
		}))
		ctx, w := context.Background(), h.load()
		h.must(w.note(w.owners[0].Create(ctx, source.Owned)))
		h.must(w.note(w.owners[0].Fork(ctx, fork.Owned, source.Owned)))
		h.must(w.note(w.owners[0].Append(ctx, fork.Owned)))
		time.Sleep(15 * time.Second) // for a checkpoint of the fork's group
		w.abort()
		h.takeDisks()
		h.restore(h.model.outcomes(), "--force", "--partial")
	}))
	counts.require(t, trimmedForks)
}
