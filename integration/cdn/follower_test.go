package cdn

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/testtier"
)

// follower reads a stream in pages, waits at its tail, and begins again when it is gone.
type follower struct {
	*client
	stream string
	limit  int
	random *rand.Rand
	seen   map[string]bool // first records of incarnations

	text, next, cursor string
	atTail             bool
}

// follow has several followers read a stream until over is closed. It returns a function that
// waits for them and returns how many incarnations they have seen.
func (s *site) follow(t *testing.T, stream string, over <-chan struct{}) func() int {
	followers, random := make([]*follower, 3), testtier.Random(t)
	var all sync.WaitGroup
	for i := range followers {
		f := &follower{client: newClient(t, s.cache), stream: stream, limit: size * (1 + 5*i), seen: make(map[string]bool)}
		f.forgets, f.random = i%2 == 0, random
		f.restart()
		followers[i] = f
		all.Go(func() { f.run(t, over) })
	}
	return func() int {
		all.Wait()
		seen := make(map[string]bool)
		for _, f := range followers {
			for incarnation := range f.seen {
				seen[incarnation] = true
			}
		}
		t.Logf("%s: %d incarnations", stream, len(seen))
		return len(seen)
	}
}

func (f *follower) run(t *testing.T, over <-chan struct{}) {
	for {
		select {
		case <-over:
			return
		default:
			f.step(t)
		}
	}
}

// restart begins with one of the offsets that stand for the beginning of any stream, so that the
// cache has answers of different ages.
func (f *follower) restart() {
	f.text, f.next, f.cursor, f.atTail = "", "-1", "", false
	if n := f.random.IntN(50); n > 0 {
		f.next = fmt.Sprintf("%016d_%016d", 0, n)
	}
}

func (f *follower) step(t *testing.T) {
	target := page(f.stream, f.next, f.limit)
	if f.atTail {
		target = poll(f.stream, f.next, f.cursor)
	}
	r := f.get(t, target)
	if !r.OK() || r.Closed() && f.atTail {
		f.restart()
		return
	}
	f.text += string(r.Body)
	f.next, f.cursor, f.atTail = r.Next(), r.Header.Get("Stream-Cursor"), r.UpToDate()
	f.check(t)
}

// check wants the text to be the beginning of one incarnation.
func (f *follower) check(t *testing.T) {
	own := strings.TrimLeft(f.text, "s")
	if len(own) < size {
		return
	}
	n, err := strconv.Atoi(own[:size-1])
	before := 0
	if strings.Contains(f.stream, "/fork/") {
		before = shared(n)
	}
	if err != nil || !strings.HasPrefix(incarnation(n), own) || len(f.text)-len(own) != before {
		t.Errorf("%s: bytes of two streams: %q", f.stream, f.text)
	}
	f.seen[own[:size]] = true
}
