package clients

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/integration/lib/linear"
)

// mark is the end of an acknowledged append.
type mark struct {
	stream, offset string
	position       int64
	at             time.Duration // time of the acknowledgement
}

// marks indexes the acknowledged appends of streams that are never deleted. It is safe for
// concurrent use.
type marks struct {
	mu      sync.Mutex
	streams []string
	of      map[string][]mark // each stream's marks, sorted by position
}

func byPosition(m mark, position int64) int { return cmp.Compare(m.position, position) }

func (m *marks) add(o *linear.Op, offset string) {
	if sort, _, _ := strings.Cut(o.Stream, "/"); !slices.Contains([]string{"lasting", "hauled", "fork", "closing", "watched"}, sort) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil {
		m.of = map[string][]mark{}
	}
	if m.of[o.Stream] == nil {
		m.streams = append(m.streams, o.Stream)
	}
	i, _ := slices.BinarySearchFunc(m.of[o.Stream], o.Tail, byPosition)
	m.of[o.Stream] = slices.Insert(m.of[o.Stream], i, mark{o.Stream, offset, o.Tail, o.Returned})
}

// draw returns a random mark of a random stream.
func (m *marks) draw(random *rand.Rand) (_ mark, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.streams) == 0 {
		return mark{}, false
	}
	all := m.of[m.streams[random.IntN(len(m.streams))]]
	return all[random.IntN(len(all))], true
}

// after returns a stream's first mark after a position.
func (m *marks) after(stream string, position int64) (_ mark, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.of[stream]
	if i, _ := slices.BinarySearchFunc(all, position+1, byPosition); i < len(all) {
		return all[i], true
	}
	return mark{}, false
}
