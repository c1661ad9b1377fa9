package node

import (
	"cmp"
	"slices"
	"time"

	"ursula/core/node/replica"
	"ursula/core/stream"
)

const (
	// keepAbove is the size above which decoding a stream entry costs more than a request otherwise
	// does. Attributes alone never reach it.
	keepAbove = 64 << 10
	// keepFor is how long such an entry stays in the cache after its last use.
	keepFor = 10 * time.Second
)

// keeper decides which large stream entries stay in the cache although they are in the index, so
// that the requests which use one do not each decode it. It is for one goroutine.
type keeper struct {
	groups *replica.Set
	budget func() int64 // bytes that the kept entries may take
	// most limits their number. They count as idle entries, so too many would leave the cache full
	// after every spill.
	most  int
	known map[*stream.LargeEntry]*keptEntry
}

type keptEntry struct {
	*stream.LargeEntry
	group       *replica.Group
	since, used time.Time
}

// review keeps the entries that are in use, and reports whether there are any. The next spill
// evicts the others.
//
// Entries that came first have priority: if more are in use than fit, evicting the least recently
// used would evict each before its next use. The first is kept whatever its size, because its
// requests need that memory anyway.
func (k *keeper) review() (keeps bool) {
	var all []*keptEntry
	now := time.Now()
	for _, g := range k.groups.All() {
		g.View(func(m *stream.Machine) {
			m.EachLarge(func(large *stream.LargeEntry, used bool) {
				e := k.known[large]
				if e == nil {
					e = &keptEntry{LargeEntry: large, group: g, since: now}
				}
				if used {
					e.used = now
				}
				all = append(all, e)
			})
		})
	}
	slices.SortFunc(all, func(a, b *keptEntry) int { return cmp.Or(a.since.Compare(b.since), cmp.Compare(a.Name(), b.Name())) })
	clear(k.known)
	free := k.budget()
	for _, e := range all {
		keep := now.Sub(e.used) < keepFor && (!keeps || e.Excess() <= free && len(k.known) < k.most)
		if keep {
			keeps, free = true, free-e.Excess()
			k.known[e.LargeEntry] = e
		}
		e.group.Maintain(func(m *stream.Machine) { m.Keep(e.LargeEntry, keep) })
	}
	return keeps
}
