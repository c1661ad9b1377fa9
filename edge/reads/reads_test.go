package reads_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/reads"
)

// fake answers every read with a page of ten bytes from the beginning of a stream.
type fake struct {
	info  stream.Info
	err   error
	asked int
}

// Head implements store.Reader.
func (f *fake) Head(context.Context, stream.Name) (stream.Info, error) {
	f.asked++
	return f.info, f.err
}

// Read implements store.Reader.
func (f *fake) Read(ctx context.Context, _ stream.Name, _ store.ReadRequest) (*store.Page, error) {
	f.asked++
	if f.err != nil {
		return nil, f.err
	}
	return store.NewPage(ctx, f.info, 0, store.Piece{Parts: [][]byte{make([]byte, min(10, f.info.Tail))}}, nil, 10)
}

// bucket is a fake whose view was confirmed a while ago.
type bucket struct {
	fake
	age time.Duration
}

func (b *bucket) Confirmed(context.Context, stream.Name) (time.Time, bool) {
	return time.Now().Add(-b.age), true
}

func (b *bucket) ReadIf(
	ctx context.Context, name stream.Name, request store.ReadRequest, wanted func(*stream.Info) bool,
) (*store.Page, error) {
	if !wanted(&b.info) {
		return nil, store.ErrUnavailable
	}
	return b.Read(ctx, name, request)
}

func (*bucket) Load(context.Context, stream.Name) {}

// row is a case: what the bucket knows, what the edge has heard, and who has to answer.
type row struct {
	closed, limited, live bool
	tail                  uint64
	ttl                   int64
	// missed is how long the edge has received every event; 0: it may miss some.
	missed  time.Duration
	ended   uint64        // incarnations that have
	changed uint64        // incarnation that a client of the edge has changed
	age     time.Duration // age of the object store's view; 0: ten seconds
	from    uint64        // incarnation of the offset, which is at position 0
	node    bool
}

// TestNodesAreAskedInDoubt reads a stream of incarnation 5 whose view is ten seconds old.
func TestNodesAreAskedInDoubt(t *testing.T) {
	for name, row := range map[string]row{
		"closed":                    {closed: true, tail: 9, missed: time.Minute},
		"closed, for a live reader": {closed: true, live: true, tail: 9, missed: time.Minute},
		"limited":                   {limited: true, tail: 11, missed: time.Minute},
		"made after another":        {closed: true, tail: 9, missed: time.Minute, ended: 4},
		"open":                      {tail: 11, missed: time.Minute, node: true},
		"limited, up to the tail":   {limited: true, tail: 10, missed: time.Minute, node: true},
		"deleted":                   {closed: true, tail: 9, missed: time.Minute, ended: 5, node: true},
		"a deletion may be missed":  {closed: true, tail: 9, node: true},
		"a deletion was missed":     {closed: true, tail: 9, missed: 5 * time.Second, node: true},
		"made again, told here":     {closed: true, tail: 9, missed: time.Minute, changed: 6, node: true},
		"changed here":              {limited: true, tail: 11, missed: time.Minute, changed: 5},
		"from its start":            {closed: true, tail: 9, missed: time.Minute, from: 5},
		"from another's start":      {closed: true, tail: 9, missed: time.Minute, from: 4, node: true},
		"the view is old":           {closed: true, tail: 9, missed: time.Hour, age: 3 * time.Minute, node: true},
		"reads renew it":            {closed: true, tail: 9, ttl: 60, missed: time.Minute, node: true},
		"reads renew it, limited":   {limited: true, tail: 11, ttl: 60, missed: time.Minute, node: true},
	} {
		t.Run(name, func(t *testing.T) {
			info := stream.Info{Name: "v1/a", ID: 5, Tail: row.tail, Closed: row.closed, Expiry: stream.Forever(), Age: 3}
			if row.ttl > 0 {
				info.Expiry.TTL = row.ttl
			}
			nodes, b := &fake{info: stream.Info{ID: 6, Tail: 1}}, &bucket{fake{info: info}, cmp.Or(row.age, 10*time.Second)}
			r := reads.New(reads.Options{
				Nodes: nodes, Reachable: func() bool { return true },
				Current: func() bool { return row.missed > 0 },
			})
			r.Missed(time.Now().Add(-row.missed))
			r.Use(b)
			r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: row.ended, Gone: true})
			if row.changed > 0 {
				r.Changed("v1/a", row.changed)
			}
			page, err := r.Read(t.Context(), "v1/a", store.ReadRequest{From: stream.Offset{Incarnation: row.from}, Max: 10, Limited: row.limited, Live: row.live})
			if err != nil || (nodes.asked == 1) != row.node || (page.Info.ID == 6) != row.node || page.Info.Age != 0 {
				t.Errorf("nodes were asked %d times: %+v, %v", nodes.asked, page, err)
			}
		})
	}
}

// TestReadersMayWait at the tail of a stream that was open when it was read, and lasts without
// them.
func TestReadersMayWait(t *testing.T) {
	for name, row := range map[string]struct {
		closed    bool
		ttl       int64
		of, ended uint64
		may       bool
	}{
		"open":                {ttl: -1, of: 5, may: true},
		"after another":       {ttl: -1, of: 5, ended: 4, may: true},
		"another":             {ttl: -1, of: 6},
		"closed":              {ttl: -1, of: 5, closed: true},
		"deleted":             {ttl: -1, of: 5, ended: 5},
		"reads renew it":      {ttl: 60, of: 5},
		"of no stream at all": {ttl: 60},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := &fake{info: stream.Info{ID: 5, Tail: 1, Closed: row.closed, Expiry: stream.Expiry{TTL: row.ttl}}}
			r := reads.New(reads.Options{Nodes: nodes})
			if r.MayWait("v1/a", row.of) {
				t.Error("before the first read")
			}
			if _, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 10}); err != nil {
				t.Fatal(err)
			}
			r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: row.ended, Gone: true})
			if r.MayWait("v1/a", row.of) != row.may {
				t.Errorf("may wait: %v", !row.may)
			}
		})
	}
}

// TestTheBucketStandsIn reads while no node answers. What the bucket refuses is the nodes' to say.
func TestTheBucketStandsIn(t *testing.T) {
	down := fmt.Errorf("%w: all nodes are down", store.ErrUnavailable)
	for _, connected := range []bool{true, false} {
		nodes, b := &fake{err: down}, &bucket{info: stream.Info{Name: "v1/a", ID: 5, Tail: 11, Age: 3}}
		r := reads.New(reads.Options{
			Nodes: nodes, Reachable: func() bool { return connected }, Current: func() bool { return false },
		})
		r.Use(b)
		read := func() (stream.Info, error) {
			page, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 1, Limited: true})
			if err != nil {
				return stream.Info{}, err
			}
			return page.Info, nil
		}
		if info, err := read(); err != nil || info.Age != 3 || (nodes.asked == 0) == connected {
			t.Errorf("%+v, %v after %d questions", info, err, nodes.asked)
		}
		r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: 4, Gone: true})
		if _, err := read(); err != nil {
			t.Errorf("an earlier stream has ended: %v", err)
		}
		r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: 5, Gone: true})
		if _, err := read(); !errors.Is(err, down) {
			t.Errorf("the stream has ended: %v", err)
		}
		for _, refusal := range []error{stream.ErrNotFound, store.ErrUnavailable} {
			b.err = refusal
			if _, err := read(); !errors.Is(err, down) {
				t.Errorf("the bucket says %v: %v", refusal, err)
			}
		}
	}
}

// TestNoOldStateLooksWhole reads while no node answers: what clients take for the present state of
// a stream must be that, unless the operator wants it otherwise.
func TestNoOldStateLooksWhole(t *testing.T) {
	plain, limited, live := store.ReadRequest{Max: 99}, store.ReadRequest{Max: 99, Limited: true}, store.ReadRequest{Max: 99, Live: true}
	for name, row := range map[string]struct {
		closed, stale bool
		request       store.ReadRequest
		answers       bool
	}{
		"open":                      {request: plain},
		"open, with a limit":        {request: limited, answers: true},
		"open, for a live reader":   {request: live, answers: true},
		"closed":                    {closed: true, request: plain, answers: true},
		"open, and it may be stale": {stale: true, request: plain, answers: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := reads.New(reads.Options{
				Nodes: &fake{err: store.ErrUnavailable}, Reachable: func() bool { return false },
				Current: func() bool { return false }, ServeStale: row.stale,
			})
			r.Use(&bucket{info: stream.Info{Name: "v1/a", ID: 5, Tail: 9, Age: 3, Closed: row.closed}})
			if _, err := r.Read(t.Context(), "v1/a", row.request); (err == nil) != row.answers {
				t.Errorf("read: %v", err)
			}
			if _, err := r.Head(t.Context(), "v1/a"); (err == nil) != (row.closed || row.stale) {
				t.Errorf("head: %v", err)
			}
		})
	}
}

// hanging never answers.
type hanging struct{ store.Reader }

// Read implements store.Reader.
func (hanging) Read(ctx context.Context, _ stream.Name, _ store.ReadRequest) (*store.Page, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestNodesThatGoAwayAreNotWaitedFor reads while the nodes are connected still, and do not answer
// any more.
func TestNodesThatGoAwayAreNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := reads.New(reads.Options{
			Nodes: hanging{}, Reachable: func() bool { return time.Since(began) < 700*time.Millisecond },
			Current: func() bool { return false },
		})
		r.Use(&bucket{info: stream.Info{Name: "v1/a", ID: 5, Tail: 9, Closed: true}})
		if _, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 99}); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestEndingsAreNotForgottenEarly deletes a stream here, and its successor elsewhere while the
// first ending is still remembered.
func TestEndingsAreNotForgottenEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &fake{err: stream.ErrNotFound}
		r := reads.New(reads.Options{
			Nodes: nodes, Reachable: func() bool { return true }, Current: func() bool { return true },
		})
		r.Use(&bucket{fake{info: stream.Info{Name: "v1/a", ID: 5, Tail: 9, Closed: true, Expiry: stream.Forever()}}, 50 * time.Second})
		r.Deleted("v1/a")
		time.Sleep(100 * time.Second)
		r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: 5, Gone: true})
		time.Sleep(30 * time.Second)
		if _, err := r.Head(t.Context(), "v1/a"); !errors.Is(err, stream.ErrNotFound) {
			t.Errorf("of a stream that ended 30 s ago: %v", err)
		}
	})
}

// TestAStreamThatWasMadeAgainHere creates a stream, which the bucket has when the nodes have
// confirmed it.
func TestAStreamThatWasMadeAgainHere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &fake{info: stream.Info{ID: 6}}
		r := reads.New(reads.Options{
			Nodes: nodes, Reachable: func() bool { return true }, Current: func() bool { return true },
		})
		r.Use(&bucket{fake{info: stream.Info{Name: "v1/a", ID: 5, Closed: true, Expiry: stream.Forever()}}, 20 * time.Second})
		r.Changed("v1/a", 0)
		for _, want := range []uint64{6, 6, 5} {
			if info, err := r.Head(t.Context(), "v1/a"); err != nil || info.ID != want {
				t.Errorf("incarnation %d, want %d, %v", info.ID, want, err)
			}
			time.Sleep(10 * time.Second)
		}
	})
}

// TestAnAppendDoesNotHideATrim trims a stream through the edge and appends to it. The bucket still
// has the trimmed bytes.
func TestAnAppendDoesNotHideATrim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := reads.New(reads.Options{
			Nodes: &fake{err: stream.ErrTrimmed}, Reachable: func() bool { return true }, Current: func() bool { return true },
		})
		r.Use(&bucket{fake{info: stream.Info{Name: "v1/a", ID: 5, Tail: 11, Expiry: stream.Forever()}}, 10 * time.Second})
		r.Changed("v1/a", 0)
		r.Changed("v1/a", 5)
		if _, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 10, Limited: true}); !errors.Is(err, stream.ErrTrimmed) {
			t.Errorf("a read of trimmed bytes returned %v", err)
		}
	})
}

// TestADeletedStreamStaysAway while no node answers, however long that takes: what the bucket knows
// is from before.
func TestADeletedStreamStaysAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &bucket{info: stream.Info{Name: "v1/a", ID: 5, Tail: 9, Closed: true}}
		r := reads.New(reads.Options{
			Nodes: &fake{err: store.ErrUnavailable}, Reachable: func() bool { return false },
			Current: func() bool { return false }, ServeStale: true,
		})
		r.Use(b)
		r.Deletions().Changed(&stream.Event{Name: "v1/a", ID: 5, Gone: true})
		time.Sleep(time.Hour)
		for age, again := range map[int64]bool{3610: false, 10: true} {
			b.info.Age = age
			if _, err := r.Read(t.Context(), "v1/a", store.ReadRequest{Max: 99}); (err == nil) != again {
				t.Errorf("as of %d s ago: %v", age, err)
			}
		}
	})
}
