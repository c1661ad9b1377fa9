package clients

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// The numbers of streams of each kind, and the limits on their use.
const (
	lastingStreams = 3
	rebornStreams  = 2
	pairs          = 2
	documents      = 2  // number of snapshot documents, and of attribute documents
	maxForks       = 32 // limit per worker
	rebornUses     = 200
	rebornOpen     = 8 // writes of unknown outcome
	bucketUses     = 40
)

// world holds the nodes and streams that the workers share. It is safe for concurrent use.
type world struct {
	nodes      []*wire.Client
	notes      *historyLog
	pace       pace
	marks      marks
	edges      bool          // see Options
	slowest    time.Duration // see Options
	smallPages bool          // see Options
	tips       *tips         // nil without Options.Forks
	lasting    []string
	pairs      []string

	documents []string

	ending atomic.Bool // the clients only finish what they began

	mu          sync.Mutex
	named       int      // streams that were named so far
	open        []string // closing streams and forks that are known to exist
	all         []string // every stream name used so far
	rebornUsage rebornUsage
	uses        int         // number of bucket uses
	built       []string    // every bucket
	forks       map[int]int // number of forks that each worker has begun
}

func newWorld(nodes []*wire.Client, notes *historyLog) *world {
	w := &world{nodes: nodes, notes: notes, forks: map[int]int{}}
	for i := range lastingStreams {
		w.lasting = append(w.lasting, fmt.Sprintf("lasting/%d", i))
	}
	for i := range pairs {
		w.pairs = append(w.pairs, fmt.Sprintf("pair/%d", i))
	}
	for i := range documents {
		w.documents = append(w.documents, fmt.Sprintf("document/%d", i), fmt.Sprintf("document/attrs-%d", i))
	}
	w.all = slices.Concat(w.lasting, w.pairs, w.documents)
	return w
}

// name returns an unused stream name.
func (w *world) name(sort string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.named++
	name := fmt.Sprintf("%s/%d", sort, w.named)
	w.all = append(w.all, name)
	return name
}

// bucket returns the current bucket and the names of its streams. The bucket changes every
// bucketUses calls, because checking time grows with the length of its history.
func (w *world) bucket() (name string, streams []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	name = fmt.Sprintf("/bucket-%d", w.uses/bucketUses)
	streams = []string{name + "/a", name + "/b/c"}
	if w.uses%bucketUses == 0 {
		w.built = append(w.built, name)
		w.all = append(w.all, streams...)
	}
	w.uses++
	return name, streams
}

func (w *world) buckets() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.built)
}

// offer offers an existing stream to all clients.
func (w *world) offer(stream string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.open, stream) {
		w.open = append(w.open, stream)
	}
}

// withdraw withdraws a stream that can no longer be written.
func (w *world) withdraw(stream string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open = slices.DeleteFunc(w.open, func(s string) bool { return s == stream })
}

// mayFork counts a worker's fork, and reports whether it is within maxForks.
func (w *world) mayFork(worker int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forks[worker]++
	return w.forks[worker] <= maxForks
}

// pick returns a random shared stream, favouring the lasting ones.
func (w *world) pick(random *rand.Rand) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch sort := random.IntN(8); {
	case sort < 2 && len(w.open) > 0:
		return w.open[random.IntN(len(w.open))]
	case sort < 4:
		return w.reborn(random)
	case sort < 5:
		return w.pairs[random.IntN(len(w.pairs))]
	}
	return w.lasting[random.IntN(len(w.lasting))]
}

// pickReborn draws one of the streams that are deleted and created again.
func (w *world) pickReborn(random *rand.Rand) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reborn(random)
}

// rebornUsage counts the uses of the current names of reborn streams.
type rebornUsage struct{ first, uses, open int }

// reborn is pickReborn with the lock held. The names change now and then, because each write
// without an answer stays open in the search of such a stream.
func (w *world) reborn(random *rand.Rand) string {
	l := &w.rebornUsage
	if l.uses >= rebornUses || l.open >= rebornOpen {
		*l = rebornUsage{first: l.first + rebornStreams}
	}
	name := func(i int) string { return fmt.Sprint("reborn/", l.first+i) }
	for i := 0; l.uses == 0 && i < rebornStreams; i++ {
		w.all = append(w.all, name(i))
	}
	l.uses++
	return name(random.IntN(rebornStreams))
}

// noteOutcome counts the writes of unknown outcome to reborn streams.
func (w *world) noteOutcome(o *linear.Op) {
	if o.Outcome == linear.Unknown && o.Kind != linear.Head && o.Kind != linear.Read && strings.HasPrefix(o.Stream, "reborn/") {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rebornUsage.open++
	}
}

func (w *world) streams() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}
