package reads_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/node"
	objects "ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/store/storetest"
	"ursula/core/stream"
	"ursula/edge/archive"
	"ursula/edge/reads"
	"ursula/integration/lib/testtier"
)

// rounds is one name whose stream is deleted and made again, over and over, and an edge that is cut
// off from everything but cold objects at times.
type rounds struct {
	t    *testing.T
	node *node.Node
	edge *reads.Reader
	cut  atomic.Bool

	mu    sync.Mutex
	ended []time.Time // end time of each round
}

const (
	theName  = stream.Name("v1/again")
	manyRuns = 1000
	// told is how long an edge may take to learn of a deletion.
	told = time.Second
)

// content of a round, whose records name it.
func content(round int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%04d\n", round), 200) }

// TestStreamsAreMadeAgainUnderReaders reads page by page while the stream is deleted and made
// again. What a reader gets until its offset is refused is from one incarnation, and that has not
// ended for longer than the edge may be behind.
func TestStreamsAreMadeAgainUnderReaders(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		r := &rounds{t: t}
		close := r.open()
		writing, done := context.WithCancel(t.Context())
		var readers sync.WaitGroup
		for i := range 3 {
			readers.Go(func() { r.read(writing, rand.New(rand.NewPCG(1, uint64(i)))) })
		}
		readers.Go(func() { r.edge.Run(writing) })
		readers.Go(func() { r.disturb(writing) })
		r.write(rand.New(rand.NewPCG(2, 2)))
		done()
		readers.Wait()
		if uint64(r.edge.Direct()) < testtier.Seeds(manyRuns) {
			t.Errorf("only %d answers came without the node", r.edge.Direct())
		}
		close()
	})
}

// open opens the node, its bucket, and the edge.
func (r *rounds) open() (end func()) {
	b, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
	if err != nil {
		r.t.Fatal(err)
	}
	r.edge = reads.New(reads.Options{
		Nodes: cuttable{r}, Reachable: func() bool { return !r.cut.Load() },
		Current: func() bool { return !r.cut.Load() },
	})
	r.node, err = node.Open(r.t.Context(), node.Options{
		FS:              faultfs.New(),
		Dir:             "data",
		Engine:          node.RaftWAL,
		Groups:          1,
		Shards:          1,
		SegmentBytes:    1 << 20,
		Watermarks:      cold.Watermarks{Flush: 32 << 10, Evict: 64 << 10, Reject: 64 << 20},
		Objects:         func() (node.Objects, error) { return shared{b}, nil },
		CheckpointEvery: 5 * time.Second,
		OnFatal:         func(err error) { r.t.Errorf("fatal: %v", err) },
		Publish:         r.publish,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	time.Sleep(time.Minute)
	a, err := archive.Open(r.t.Context(), archive.Options{Roots: documents{b, r}, Objects: b})
	if err != nil {
		r.t.Fatal(err)
	}
	r.edge.Use(a)
	return func() {
		if err := r.node.Close(); err != nil {
			r.t.Error(err)
		}
	}
}

// publish tells the edge of deletions, as late as may be.
func (r *rounds) publish(events []stream.Event) {
	for _, e := range events {
		if e.Gone && !r.cut.Load() {
			time.AfterFunc(told/2, func() { r.edge.Deletions().Changed(&e) })
		}
	}
}

// disturb cuts the edge off for a minute now and then.
func (r *rounds) disturb(ctx context.Context) {
	for ctx.Err() == nil {
		time.Sleep(2 * time.Minute)
		r.cut.Store(true)
		time.Sleep(time.Minute)
		r.edge.Deletions().Gap()
		r.cut.Store(false)
	}
}

func (r *rounds) write(rng *rand.Rand) {
	for round := range int(testtier.Seeds(manyRuns)) {
		c := &stream.Command{Name: theName, Data: content(round), Close: true, Expiry: stream.Forever()}
		if _, err := r.node.Create(r.t.Context(), c); err != nil {
			r.t.Fatal(err)
		}
		time.Sleep(time.Duration(rng.IntN(20_000)) * time.Millisecond)
		if err := r.node.Delete(r.t.Context(), theName); err != nil {
			r.t.Fatal(err)
		}
		r.mu.Lock()
		r.ended = append(r.ended, time.Now())
		r.mu.Unlock()
	}
}

// read reads the stream from its beginning, again and again.
func (r *rounds) read(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		got, first := []byte(nil), -1
		request := store.ReadRequest{Max: 300, Limited: true}
		for more := true; more; {
			var next []byte
			next, more = r.page(ctx, &request)
			if got = append(got, next...); first < 0 && len(got) > 0 {
				_, _ = fmt.Sscanf(string(got), "%04d", &first)
			}
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond)
		}
		if first >= 0 && !bytes.HasPrefix(content(first), got) {
			r.t.Errorf("bytes of several incarnations: %q", got)
		}
	}
}

// page reads on. It reports whether there is more.
func (r *rounds) page(ctx context.Context, request *store.ReadRequest) (data []byte, more bool) {
	began, cut := time.Now(), r.cut.Load()
	page, err := r.edge.Read(ctx, theName, *request)
	if err != nil {
		return nil, false
	}
	info, next, end := page.Info, page.Next, page.AtTail
	if data, err = storetest.ReadPage(ctx, page); err != nil {
		return nil, false
	}
	round := -1
	_, _ = fmt.Sscanf(string(data), "%04d", &round)
	behind := told
	if cut || r.cut.Load() {
		behind = archive.StaleAfter + told
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if round >= 0 && round < len(r.ended) && began.Sub(r.ended[round]) > behind {
		r.t.Errorf("round %d ended %v ago, and %d have since", round, began.Sub(r.ended[round]), len(r.ended)-round-1)
	}
	request.From = info.At(next)
	return data, !end
}

// shared is a bucket that outlasts its node.
type shared struct{ objects.Conditional }

// Close implements node.Objects.
func (shared) Close() {}

var errCut = errors.New("the edge is cut off")

// cuttable is the node as the edge reaches it.
type cuttable struct{ *rounds }

// Head implements store.Reader.
func (c cuttable) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	if c.cut.Load() {
		return stream.Info{}, fmt.Errorf("%w: %w", store.ErrUnavailable, errCut)
	}
	return c.node.Head(ctx, name)
}

// Read implements store.Reader.
func (c cuttable) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	if c.cut.Load() {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, errCut)
	}
	return c.node.Read(ctx, name, request)
}

// documents are the manifest's, as the edge reads them.
type documents struct {
	objects.Conditional
	*rounds
}

// Read implements objstore.Conditional.
func (d documents) Read(ctx context.Context, key string, limit int64) ([]byte, objects.Version, error) {
	data, version, _, err := d.ReadAged(ctx, key, limit)
	return data, version, err
}

// ReadAged implements objstore.Conditional.
func (d documents) ReadAged(ctx context.Context, key string, limit int64) ([]byte, objects.Version, time.Duration, error) {
	if d.cut.Load() {
		return nil, "", 0, fmt.Errorf("%w: %w", objects.ErrUnavailable, errCut)
	}
	return d.Conditional.ReadAged(ctx, key, limit)
}
