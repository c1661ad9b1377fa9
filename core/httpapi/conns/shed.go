package conns

import (
	"cmp"
	"math"
	"slices"
)

// Shed closes a quarter of the connections, busy or not, and returns their number. It is the last
// resort of a server that runs out of memory. It closes unidentified connections first, and then
// those of the clients with the most connections.
func (l *Listener) Shed() int {
	type candidate struct {
		*Conn
		client string // "" if no request has identified it
	}
	l.mu.Lock()
	all, counts := make([]candidate, len(l.conns)), make(map[string]int)
	for i, c := range l.conns {
		all[i].Conn = c
		if c.client.Load() != nil {
			all[i].client = c.Client()
		}
		counts[all[i].client]++
	}
	l.mu.Unlock()
	counts[""] = math.MaxInt
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(counts[b.client], counts[a.client]), b.accepted.Compare(a.accepted))
	})
	all = all[:len(all)/4]
	for _, c := range all {
		_ = c.CloseNow()
	}
	l.count.Evicted.Add(int64(len(all)))
	return len(all)
}
