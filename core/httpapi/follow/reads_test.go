package follow

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

// slowReader fails each read after a millisecond.
type slowReader struct{ store.Reader }

func (slowReader) Read(context.Context, stream.Name, store.ReadRequest) (*store.Page, error) {
	time.Sleep(time.Millisecond)
	return nil, store.ErrUnavailable
}

// Other lists hold all further reads, and three streams change again during each of their reads.
func TestBusyStreamsDoNotStarveABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Reader: slowReader{}})
		for s.further.Take(1, 0) {
		}
		rs, busy := newReads(s, &Client{Name: "a"}), []*cursor{{}, {}, {}}
		defer rs.abandon(nil)
		rs.changed, rs.backlog = slices.Clone(busy), []*cursor{{}, {}, {}, {}, {}}
		for range 100 {
			for rs.startNext(t.Context(), func(*cursor) bool { return true }) {
			}
			if rs.running != 2 {
				t.Fatalf("%d reads are in progress, want the list's own two", rs.running)
			}
			r := <-rs.results
			if rs.finish(&r); slices.Contains(busy, r.cursor) {
				rs.changed = append(rs.changed, r.cursor)
			}
		}
		if len(rs.backlog) > 0 {
			t.Errorf("after 100 reads, %d of 5 streams with a backlog have had none", len(rs.backlog))
		}
	})
}
