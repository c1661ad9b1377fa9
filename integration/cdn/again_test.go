package cdn

import (
	"fmt"
	"strings"
	"testing"

	"ursula/integration/lib/wire"
)

const (
	rounds  = 60 // rounds of creation and deletion
	size    = 7  // bytes of a record
	records = 30 // records per stream
)

// incarnation is the text of the nth stream of a name: its number, again and again.
func incarnation(n int) string { return strings.Repeat(fmt.Sprintf("%06d;", n), records) }

// shared is the number of bytes that the nth fork has from its source.
func shared(n int) int { return size * (1 + n%records) }

// madeAgain deletes streams and makes them again while others read them. All that one reader
// gets, page by page, must be of one stream.
func (s *site) madeAgain(t *testing.T) {
	plain, source, fork := "open/plain/"+t.Name(), "open/source/"+t.Name(), "open/fork/"+t.Name()
	must(t, s.open.Create, source, strings.Repeat("s", size*records))
	over := make(chan struct{})
	read := []func() int{
		s.follow(t, plain, over), s.follow(t, fork, over),
	}
	for n := range rounds {
		closing := []wire.Field{wire.Closing()}[n%2:]
		must(t, s.open.Create, plain, incarnation(n), closing...)
		must(t, s.open.Create, fork, incarnation(n), append(wire.ForkOf(source, wire.Start, shared(n)), closing...)...)
		for _, stream := range []string{plain, fork} {
			if r, err := s.open.Delete(t.Context(), stream); err != nil || !r.OK() {
				t.Errorf("delete %s: %v, %v", stream, r, err)
			}
		}
	}
	close(over)
	for _, incarnations := range read {
		if n := incarnations(); n < 3 {
			t.Errorf("readers have seen %d of %d incarnations", n, rounds)
		}
	}
}
