package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	term      = 1
	pause     = 24 * time.Hour / 1_000_000 // interval between two streams
	ttlEvery  = 10
	forkEvery = 100
	samples   = 1000 // approximate number of streams printed, half of them forks

	// objectStreams is about as many ranges as compaction puts into one object. It would merge
	// smaller objects during the measurement.
	objectStreams = 16 << 10
)

// group is a state machine with what its leader writes to the object store.
type group struct {
	store   objstore.Store
	machine *stream.Machine
	now     time.Time
	object  uint64 // the last number that was used
	err     error  // error of the first command that failed
}

func newGroup(store objstore.Store) *group {
	m := stream.NewMachine(0)
	m.KeepFlushed(false)
	return &group{store: store, machine: m, object: term << stream.ObjectTermShift}
}

func (g *group) apply(c stream.Command) stream.Result {
	c.Now, c.Term = g.now.UnixMilli(), term
	r, _ := g.machine.Apply(&c, nil)
	g.err = cmp.Or(g.err, r.Err)
	return r
}

func uuid() string {
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", rand.Uint32(), rand.N(1<<16), rand.N(1<<16), rand.N(1<<16), rand.Uint64N(1<<48))
}

// live creates, fills and closes streams until the present, and prints some of them.
func (g *group) live(ctx context.Context, streams int, sample io.Writer) error {
	g.now = time.Now().Add(-time.Duration(streams) * pause)
	var (
		last    *stream.Info
		content []byte
	)
	for i := 1; i <= streams && g.err == nil; i++ {
		g.now = g.now.Add(pause)
		path := "runs/" + uuid()
		create := stream.Command{Op: stream.OpCreate, Name: stream.Name(stream.DefaultBucket + "/" + path), ContentType: "text/plain", Expiry: stream.Forever()}
		if i%ttlEvery == 1 {
			create.Expiry.TTL = 400 * 24 * 60 * 60
		}
		among := streams
		if i%forkEvery == 0 {
			last, among = g.fork(create, last, uint64(len(content))), streams/forkEvery
		} else {
			last, content = g.apply(create).Info, nil
		}
		data := fmt.Appendf(nil, "%-63s\n", "the result of "+path)
		producer := stream.Producer{ID: path[len(path)-8:]}
		g.apply(stream.Command{Op: stream.OpAppend, Name: create.Name, ContentType: create.ContentType, Data: data, Producer: producer, Close: true})
		content = slices.Concat(content, data)
		if rand.N(among) < samples/2 {
			fmt.Fprintf(sample, "%s %x\n", path, sha256.Sum256(content))
		}
		if i%objectStreams == 0 || i == streams {
			if err := g.flush(ctx); err != nil {
				return err
			}
		}
	}
	return g.err
}

// fork creates a stream as a fork at the tail of another.
func (g *group) fork(create stream.Command, source *stream.Info, tail uint64) *stream.Info {
	ref := uuid()
	create.Fork = &stream.Fork{
		Source: source.Name, SourceID: source.ID, At: tail, Depth: 1, Requested: stream.Offset{Position: stream.CurrentTail}, Ref: ref,
	}
	g.apply(create)
	g.apply(stream.Command{Op: stream.OpRetain, Name: source.Name, ID: source.ID, Position: tail, Ref: ref})
	return g.apply(stream.Command{Op: stream.OpActivate, Name: create.Name, Ref: ref}).Info
}

// put stores ranges as the next cold object.
func (g *group) put(ctx context.Context, ranges ...coldobject.Range) (*coldobject.Object, error) {
	g.object++
	id := coldobject.ID{Object: g.object}
	o, err := coldobject.Build(nil, id, ranges)
	if err != nil {
		return nil, err
	}
	o.Compress()
	return o, g.store.Put(ctx, id.Key(), o.Parts...)
}

// flush moves all unflushed bytes to one object.
func (g *group) flush(ctx context.Context) error {
	var ranges []coldobject.Range
	for _, c := range g.machine.FlushCandidates(math.MaxInt32) {
		ranges = append(ranges, coldobject.Range{Name: c.Name, ID: c.ID, From: c.From, To: c.To, Parts: c.Parts, Ends: c.Ends})
	}
	o, err := g.put(ctx, ranges...)
	if err != nil {
		return err
	}
	f := stream.Flush{Object: g.object, Size: o.Size}
	for i, r := range ranges {
		f.Ranges = append(f.Ranges, stream.FlushedRange{Name: r.Name, ID: r.ID, From: r.From, To: r.To, Offset: o.Offsets[i]})
	}
	return g.apply(stream.Command{Op: stream.OpFlush, Flush: &f}).Err
}

// checkpoint writes a table of all streams, and the root of a cluster that has stopped.
func (g *group) checkpoint(ctx context.Context, root *manifest.Writer) error {
	cut := g.machine.Cut(stream.Base{})
	defer cut.Release()
	var (
		writer manifest.TableWriter
		table  manifest.Table
		entry  []byte
		err    error
	)
	storeBlocks := func() error {
		blocks, size, part := writer.Finish()
		if size == 0 {
			return nil
		}
		_, err := g.put(ctx, coldobject.Range{Name: "table", To: size, Parts: blocks})
		part.Place(g.object, 0)
		table.Blocks = append(table.Blocks, part.Blocks...)
		return err
	}
	readErr := cut.Each(func(s stream.Changed) bool {
		entry = s.Entry(entry[:0], nil)
		writer.Add(string(s.Name), entry)
		if writer.Size() >= cold.DefaultObjectBytes {
			err = storeBlocks()
		}
		return err == nil
	})
	if err := cmp.Or(err, readErr, storeBlocks()); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "the manifest has %d B for each stream\n", table.Size()/uint64(cut.Streams()))
	if _, err := root.Claim(ctx, term); err != nil {
		return err
	}
	return root.Write(ctx, manifest.Root{
		Term:    term,
		Applied: cut.Next().Index,
		Cut:     cut.Time(),
		State:   cut.State(),
		Streams: cut.Streams(),
		Tables:  []manifest.Table{table},
		Full:    g.now.UnixMilli(),
		Stopped: true,
	})
}
