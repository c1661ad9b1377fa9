package page_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/objstoretest"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// stored serves objects from memory. Their parts may share bytes, so large streams are cheap.
type stored struct {
	objstore.Conditional
	objects map[string][][]byte
}

func (s stored) Get(_ context.Context, key string, dst []byte, offset int64) (n int, err error) {
	for _, part := range s.objects[key] {
		skip := min(offset, int64(len(part)))
		n, offset = n+copy(dst[n:], part[skip:]), offset-skip
	}
	if n < len(dst) {
		err = io.EOF
	}
	return n, err
}

func (s stored) Stat(_ context.Context, key string) (objstore.Object, error) {
	object := objstore.Object{Key: key}
	for _, part := range s.objects[key] {
		object.Size += int64(len(part))
	}
	return object, nil
}

// distant has streams in a store that is as distant as S3, behind a cache.
type distant struct {
	t       *testing.T
	stored  stored
	store   *objstoretest.Distant
	cache   *blockcache.Cache
	objects *cold.Reader
	spans   map[stream.Name][]stream.Span
	random  []byte // each span has a prefix of it

	compress bool // write compresses its objects
}

const (
	flushed     = 8_000_000 // bytes of an object
	ampleCache  = 128 << 20
	smallCache  = 8 << 20 // cache size of a server with 256 MiB
	wholeStream = stream.MaxOffset
)

func onDistant(t *testing.T, memory int64, test func(d *distant)) {
	synctest.Test(t, func(t *testing.T) {
		d := &distant{t: t, stored: stored{objects: make(map[string][][]byte)}, spans: make(map[stream.Name][]stream.Span)}
		d.store, d.random = &objstoretest.Distant{Conditional: d.stored}, make([]byte, flushed)
		_, _ = rand.NewChaCha8([32]byte{}).Read(d.random)
		var err error
		if d.cache, err = blockcache.Open(d.store, blockcache.Options{Memory: memory}); err != nil {
			t.Fatal(err)
		}
		defer d.cache.Close()
		d.objects = cold.NewReader(d.cache, 0)
		test(d)
	})
}

func (d *distant) tail(name stream.Name) uint64 {
	if spans := d.spans[name]; len(spans) > 0 {
		return spans[len(spans)-1].To
	}
	return 0
}

// write appends size bytes to a stream in each of so many objects, where they lie between the bytes
// of others.
func (d *distant) write(name stream.Name, objects int, size, others uint64) {
	for range objects {
		from, id := d.tail(name), coldobject.ID{Group: 1, Object: uint64(len(d.stored.objects) + 1)}
		ranges := []coldobject.Range{{Name: name, From: from, To: from + size, Parts: [][]byte{d.random[:size]}, Ends: []uint64{from + size}}}
		if other := [][]byte{d.random[:others]}; others > 0 {
			ranges = []coldobject.Range{{Name: "a", To: others, Parts: other}, ranges[0], {Name: "z", To: others, Parts: other}}
		}
		o, err := coldobject.Build(nil, id, ranges)
		if err != nil {
			d.t.Fatal(err)
		}
		if d.compress {
			if err := o.Compress(); err != nil {
				d.t.Fatal(err)
			}
		}
		d.stored.objects[id.Key()] = o.Parts
		d.spans[name] = append(d.spans[name], stream.Span{From: from, To: from + size, Cold: &stream.Cold{Group: 1, Object: id.Object, Offset: others}})
	}
}

func (d *distant) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	plan, err := (&planner{spans: d.spans}).Plan(ctx, r)
	for _, s := range plan.Spans {
		if s.Cold != nil {
			s.Cold.Group = 1
		}
	}
	return page.Plan{Spans: plan.Spans, Objects: d.objects.Pin(1)}, err
}

// client reads one stream.
type client struct {
	*distant
	name  stream.Name
	at    uint64
	pages page.Reader
}

func (d *distant) open(name stream.Name, from uint64, q store.ReadRequest) *client {
	c := &client{d, name, from, page.Reader{Planner: d, PieceBytes: store.PieceBytes, Records: q.Records}}
	q.From.Position = from
	c.pages.ReadAhead(d.objects, &stream.Plan{Info: stream.Info{Name: name, Tail: d.tail(name)}, From: from}, q)
	return c
}

// readTo reads on to a position, and compares the stream's own bytes.
func (c *client) readTo(to uint64) {
	for to = min(to, c.tail(c.name)); c.at < to; {
		piece, err := c.pages.Piece(c.t.Context(), page.Range{Name: c.name, From: c.at, To: to})
		if err != nil {
			c.t.Errorf("%s at %d: %v", c.name, c.at, err)
			return
		}
		last := c.spans[c.name][len(c.spans[c.name])-1]
		for _, part := range piece.Parts {
			if !bytes.HasPrefix(c.random[c.at%(last.To-last.From):], part) {
				c.t.Errorf("%s has other bytes at %d", c.name, c.at)
			}
			c.at += uint64(len(part))
		}
		piece.Release()
	}
}

func (d *distant) read(name stream.Name, from uint64, q store.ReadRequest) {
	c := d.open(name, from, q)
	defer c.pages.Close()
	c.readTo(from + q.Max)
}

// requests returns those that were made since the last call, once all have ended.
func (d *distant) requests() objstoretest.Requests {
	time.Sleep(time.Second)
	return d.store.Take(nil)
}

// replay reads a stream of 25 flushed objects, and wants about one request for each, at 180 MB/s.
func (d *distant) replay(name stream.Name) {
	began := time.Now()
	d.read(name, 0, store.ReadRequest{Max: wholeStream})
	rate := float64(d.tail(name)) / 1e6 / time.Since(began).Seconds()
	n := 0
	for _, r := range d.requests() {
		if !r.Began.Before(began) {
			n++
		}
	}
	if n > 28 || rate < 180 {
		d.t.Errorf("%d requests and %.0f MB/s, want at most 28 and at least 180", n, rate)
	}
}

func TestAChatIsRequestedAtOnce(t *testing.T) {
	for _, objects := range []int{11, 48} {
		for name, row := range map[string]struct {
			waves int
			read  func(d *distant)
		}{
			"one page": {3, func(d *distant) { d.read("s", 0, store.ReadRequest{Max: wholeStream}) }},
			"records":  {4, func(d *distant) { d.read("s", 0, store.ReadRequest{Max: wholeStream, Records: true}) }},
			"catch-up": {3, func(d *distant) {
				c := d.open("s", 0, store.ReadRequest{Max: store.PieceBytes, CatchUp: new(store.CatchUp)})
				defer c.pages.Close()
				for c.at < d.tail("s") && !t.Failed() {
					from := c.at
					c.at += store.PieceBytes / 2 // a page of JSON first looks for its end
					c.readTo(from + store.PieceBytes)
					c.at = from
					c.readTo(from + store.PieceBytes)
				}
			}},
		} {
			onDistant(t, ampleCache, func(d *distant) {
				d.write("s", objects, 40_000, 600_000)
				row.read(d)
				if all := d.requests(); all.Waves() > row.waves {
					t.Errorf("%s, %d objects: %d requests in %d waves, want %d", name, objects, len(all), all.Waves(), row.waves)
				}
			})
		}
	}
}

func TestAChainOfForksIsRequestedAtOnce(t *testing.T) {
	onDistant(t, ampleCache, func(d *distant) {
		var name stream.Name
		for i := range 11 {
			source := name
			if name = stream.Name(fmt.Sprint("fork", i)); i > 0 {
				d.spans[name] = []stream.Span{{To: d.tail(source), Inherited: &stream.Fork{Source: source}}}
			}
			d.write(name, 1, 4000, 600_000)
		}
		d.read(name, 0, store.ReadRequest{Max: wholeStream})
		if all := d.requests(); len(all) != 22 || all.Waves() > 3 {
			t.Errorf("%d requests in %d waves, want 22 in 3", len(all), all.Waves())
		}
	})
}

func TestAReplayIsFastWhateverOthersHaveLeft(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	for name, leave := range map[string]func(c *client){
		"nobody":    nil,
		"abandoned": func(c *client) { c.pages.Close() },
		"stalled":   func(*client) { time.Sleep(3 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			onDistant(t, ampleCache, func(d *distant) {
				d.write("s", 25, flushed, 0)
				for i := 0; i < 8 && leave != nil; i++ {
					other := stream.Name(fmt.Sprint("other", i))
					d.write(other, 3, flushed, 0)
					c := d.open(other, 0, store.ReadRequest{Max: wholeStream})
					c.readTo(1_000_000)
					leave(c)
					synctest.Wait()
				}
				d.replay("s")
			})
		})
	}
}

func TestReplaysShareTheMemory(t *testing.T) {
	testtier.Slow(t)
	for _, memory := range []int64{ampleCache, smallCache} {
		onDistant(t, memory, func(d *distant) {
			for i := range 16 {
				d.write(stream.Name(fmt.Sprint("s", i)), 3, flushed, 0)
			}
			var readers sync.WaitGroup
			for name := range d.spans {
				readers.Go(func() {
					c := d.open(name, 0, store.ReadRequest{Max: wholeStream})
					defer c.pages.Close()
					for c.at < d.tail(name) && !t.Failed() {
						c.readTo(c.at + 1<<20)
						if used := d.cache.Stats().MemoryBytes; used > memory {
							t.Errorf("%d bytes in a cache of %d", used, memory)
						}
					}
				})
			}
			readers.Wait()
			if ratio := float64(d.requests().Bytes()) / (16 * 3 * flushed); ratio > 1.1 {
				t.Errorf("a cache of %d MiB has fetched %.2f times the bytes", memory>>20, ratio)
			}
		})
	}
}

func TestReadersOfOneStreamShareTheirRequests(t *testing.T) {
	for _, row := range []struct {
		objects, requests int
		size, others      uint64
	}{{11, 22, 4000, 600_000}, {2, 5, 4_000_000, 0}} {
		onDistant(t, ampleCache, func(d *distant) {
			d.write("s", row.objects, row.size, row.others)
			var readers sync.WaitGroup
			for range 100 {
				readers.Go(func() { d.read("s", 0, store.ReadRequest{Max: wholeStream}) })
			}
			readers.Wait()
			if n := len(d.requests()); n > row.requests {
				t.Errorf("%d requests for %d objects, want %d", n, row.objects, row.requests)
			}
		})
	}
}

// Each lookup of a header or a size takes a goroutine, and a buffer or a connection.
func TestReadersOfOneStreamShareTheirLookups(t *testing.T) {
	const objects, clients = 48, 20
	for _, records := range []bool{false, true} {
		onDistant(t, ampleCache, func(d *distant) {
			d.write("s", objects, 20_000, 70_000)
			before := runtime.NumGoroutine()
			var readers sync.WaitGroup
			for range clients {
				readers.Go(func() { d.read("s", 0, store.ReadRequest{Max: wholeStream, Records: records}) })
			}
			synctest.Wait()
			if n, want := runtime.NumGoroutine()-before, clients+5*objects; n > want {
				t.Errorf("records %v: %d goroutines, want at most %d", records, n, want)
			}
			readers.Wait()
			if n, want := len(d.requests()), clients+3*objects; n > want {
				t.Errorf("records %v: %d requests, want at most %d", records, n, want)
			}
		})
	}
}

// A compressed object is shorter than its spans. A request beyond its end would fail, and pause the
// read-ahead.
func TestNothingIsRequestedBeyondACompressedObject(t *testing.T) {
	onDistant(t, smallCache, func(d *distant) {
		const objects, size = 8, 2_000_000
		for i := range d.random[:size] {
			d.random[i] &= 1
		}
		d.compress = true
		d.write("s", objects, size, 0)
		d.read("s", 0, store.ReadRequest{Max: wholeStream})
		all := d.requests()
		if len(all) > objects+2 || slices.ContainsFunc(all, func(r objstoretest.Request) bool { return r.Bytes == 0 }) {
			t.Errorf("%d requests in %d waves for %d objects, or empty responses", len(all), all.Waves(), objects)
		}
	})
}

// remembering plans ahead with old locations until it is told that they may be stale, like the
// planner for a group on another node.
type remembering struct {
	*distant
	old *distant
}

func (p *remembering) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	if r.Ahead && r.Again {
		p.old = p.distant
	}
	if r.Ahead {
		return p.old.Plan(ctx, r)
	}
	return p.distant.Plan(ctx, r)
}

func TestReadAheadFollowsBytesThatHaveMoved(t *testing.T) {
	onDistant(t, ampleCache, func(d *distant) {
		const objects, size = 3, 2_000_000
		old := *d
		old.spans = make(map[stream.Name][]stream.Span)
		old.write("s", objects, size, 0)
		d.write("s", objects, size, 0)
		c := d.open("s", 0, store.ReadRequest{Max: wholeStream})
		defer c.pages.Close()
		c.pages.Planner = &remembering{d, &old}
		c.readTo(wholeStream)
		if n := len(d.requests()); n > 4*objects {
			t.Errorf("%d requests for %d objects", n, objects)
		}
	})
}

// The limits are what release 0.7 fetches, whose cache grows its requests in the same way.
func TestOnePageFetchesLittle(t *testing.T) {
	for size, chunks := range map[uint64]int64{1000: 1, 100_000: 1, 1_000_000: 21} {
		onDistant(t, ampleCache, func(d *distant) {
			d.write("s", 3, flushed, 0)
			d.read("s", 0, store.ReadRequest{Max: size})
			if got := d.requests().Bytes(); got > chunks*4*65_544 {
				t.Errorf("%d bytes were fetched for a page of %d", got, size)
			}
		})
	}
}

func TestPagesOfOneClientTakeLargeRequests(t *testing.T) {
	onDistant(t, ampleCache, func(d *distant) {
		const objects, size = 8, 900_000
		d.write("s", objects, flushed, 0)
		for at := uint64(0); at < d.tail("s"); at += size {
			d.read("s", at, store.ReadRequest{Max: size})
		}
		if all := d.requests(); len(all) > objects+4 || all.Bytes() > objects*flushed*101/100 {
			t.Errorf("%d requests for %d bytes", len(all), all.Bytes())
		}
	})
}

// A slow client keeps only what it reads in a few seconds, although it never stalls.
func TestSlowReadersLeaveTheMemoryToOthers(t *testing.T) {
	testtier.Large(t)
	onDistant(t, ampleCache, func(d *distant) {
		d.write("s", 25, flushed, 0)
		var slow []*client
		for i := range 4 {
			name := stream.Name(fmt.Sprint("slow", i))
			d.write(name, 4, flushed, 0)
			slow = append(slow, d.open(name, 0, store.ReadRequest{Max: wholeStream}))
			defer slow[i].pages.Close()
		}
		for range 10 {
			time.Sleep(time.Second)
			for _, c := range slow {
				c.readTo(c.at + 300_000)
			}
		}
		began := time.Now()
		d.read("s", 0, store.ReadRequest{Max: wholeStream})
		if rate := 200 / time.Since(began).Seconds(); rate < 150 {
			t.Errorf("%.0f MB/s beside slow readers", rate)
		}
	})
}

// In a small cache, what is read ahead competes with what is being read.
func TestALoneReaderFetchesNothingTwice(t *testing.T) {
	for name, row := range map[string]struct {
		object, page uint64
		pause        time.Duration // pause after each 500 kB
	}{
		"to the tail":              {3_000_000, wholeStream, 0},
		"pages of several objects": {3_000_000, 16_000_000, 0},
		"slow pages of an object":  {flushed, 1_000_000, 3 * time.Second},
	} {
		onDistant(t, smallCache, func(d *distant) {
			const size = 24_000_000
			d.write("s", int(size/row.object), row.object, 0)
			for at := uint64(0); at < size; at += row.page {
				c := d.open("s", at, store.ReadRequest{Max: row.page})
				for end := min(at+row.page, size); c.at < end && !t.Failed(); {
					c.readTo(min(c.at+500_000, end))
					time.Sleep(row.pause)
				}
				c.pages.Close()
			}
			if got := d.requests().Bytes(); got > size*101/100 {
				t.Errorf("%s: %d bytes were fetched for %d", name, got, size)
			}
		})
	}
}
