package archive_test

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"

	"ursula/core/node"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// The later pages of a catch-up cost the same, however large the entries of a fork and its source
// are.
func TestACatchUpDecodesEachEntryOnce(t *testing.T) {
	const appends, pages, source, fork = 100, 20, "v1/source", "v1/fork"
	allocated := func(idBytes int) (perPage uint64) {
		synctest.Test(t, func(t *testing.T) {
			b := written(t, func(n *node.Node) {
				fill := func(name stream.Name) (tail stream.Offset) {
					for i := range appends {
						c := stream.Command{Name: name, ContentType: stream.DefaultContentType, Data: []byte("0123456789")}
						c.Producer.ID = fmt.Sprintf("%0*d", idBytes, i)
						r, err := n.Append(t.Context(), &c)
						if err != nil {
							t.Fatal(err)
						}
						tail = r.Next
					}
					return tail
				}
				create(t, n, &stream.Command{Name: source})
				create(t, n, &stream.Command{Name: fork, Fork: &stream.Fork{Source: source, Requested: fill(source)}})
				fill(fork)
			})
			r, request := read(t, b, archive.Refuse), store.ReadRequest{Max: 10, Live: true}
			var catchUp store.CatchUp
			defer catchUp.Close()
			var before, after runtime.MemStats
			for i := range 1 + pages {
				page, err := catchUp.Read(t.Context(), r, fork, request)
				if err != nil {
					t.Fatal(err)
				}
				request.From = page.Info.At(page.Next)
				if got, err := storetest.ReadPage(t.Context(), page); err != nil || !bytes.Equal(got, []byte("0123456789")) {
					t.Fatalf("got %q, %v", got, err)
				}
				if i == 0 {
					runtime.ReadMemStats(&before)
				}
			}
			runtime.ReadMemStats(&after)
			perPage = (after.TotalAlloc - before.TotalAlloc) / pages
		})
		return perPage
	}
	const idBytes = 4000
	if small, large := allocated(4), allocated(idBytes); large > small+appends*idBytes/2 {
		t.Errorf("a page allocates %d bytes with small entries, and %d with large ones", small, large)
	}
}
