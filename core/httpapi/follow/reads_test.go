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

// sizedReader returns a large page of the stream "large", and an empty one of any other.
type sizedReader struct{ store.Reader }

func (sizedReader) Read(_ context.Context, name stream.Name, _ store.ReadRequest) (*store.Page, error) {
	if name == "large" {
		return &store.Page{Next: 2 * store.PieceBytes}, nil
	}
	return &store.Page{}, nil
}

// Large pages wait for memory one after the other, so they can keep all reads for minutes.
func TestAChangeGetsPastLargePagesThatLackMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := func(ctx context.Context, page *store.Page) ([]byte, func(), error) {
			if page.Len() > 0 {
				<-ctx.Done()
			}
			return nil, nil, ctx.Err()
		}
		rs := newReads(New(Options{Reader: sizedReader{}}), &Client{Name: "a", Load: load})
		defer rs.abandon(nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		start := func() {
			for rs.startNext(ctx, func(*cursor) bool { return true }) {
			}
			synctest.Wait()
		}
		for range 2 * maxReads {
			rs.backlog = append(rs.backlog, &cursor{Name: "large"})
		}
		start()
		rs.changed = []*cursor{{}, {}}
		for range 2 {
			if start(); rs.ready.Load() != 1 || rs.running != maxReads+1 {
				t.Fatalf("%d of %d reads have ended, want that of one change", rs.ready.Load(), rs.running)
			}
			r := <-rs.results
			rs.finish(&r)
		}
	})
}

// foldReader returns a fold of two pieces, of which only the first can be fetched.
type foldReader struct{ store.Reader }

func (r foldReader) Read(ctx context.Context, _ stream.Name, _ store.ReadRequest) (*store.Page, error) {
	info := stream.Info{JSON: true, Folded: true, Tail: 2 * store.PieceBytes}
	return store.NewPage(ctx, info, 0, store.Piece{Parts: [][]byte{make([]byte, store.PieceBytes)}}, r, stream.MaxOffset)
}

func (foldReader) Fetch(context.Context, uint64, uint64) (store.Piece, error) {
	return store.Piece{}, store.ErrUnavailable
}

func (foldReader) Close() {}

func TestAFoldThatCannotBeCompletedIsNotBegun(t *testing.T) {
	load := func(ctx context.Context, page *store.Page) ([]byte, func(), error) {
		return nil, nil, page.Advance(ctx)
	}
	rs := newReads(New(Options{Reader: foldReader{}}), &Client{Name: "a", Load: load})
	var r result
	if err := rs.read(t.Context(), &Start{}, 0, &r); err != store.ErrUnavailable || r.inPieces {
		t.Errorf("the read returns %v, and inPieces is %v", err, r.inPieces)
	}
}
