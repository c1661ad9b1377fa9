package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/integration/lib/wire"
)

const (
	// saturationMode names the mode as a feature, and the statistic that counts the runs of
	// saturatedUploads.
	saturationMode  = "mode/saturation"
	saturationShare = 6
	// saturatedUploads is how many uploads a server must make in a row, without as much rest
	// between two as one takes.
	saturatedUploads = 20

	// fedLine is the size of a feeder's appends, and above the flush watermark.
	fedLine = 64
)

// fitSaturation gives a plan with the saturation mode a slow store and a flush watermark below one
// append. Memory is ample, so that no append is refused, but flushed bytes leave it as early as in
// other plans.
func fitSaturation(p Plan) Plan {
	if !p.Mix.Has(saturationMode, saturationShare) || p.Grows && !p.Config.Cold.Store.Shared() {
		return p
	}
	p.Config.Cold.Store.URL = StoreURL
	p.UploadTime = pick(p.Rand("saturation plan"), 500*time.Millisecond, time.Second)
	p.StoreLatency = time.Millisecond // a read may need hundreds of objects
	const ample = 64 << 20
	hot := &p.Config.Hot
	hot.Bytes, hot.FlushAt, hot.EvictAt = ample, fedLine/2.0/ample, hot.EvictAt*float64(hot.Bytes)/ample
	return p
}

// feeder appends to a stream of its own faster than an object is uploaded. So its group has more to
// flush whenever a flush ends.
type feeder struct {
	load   *load
	random *rand.Rand
	stream string
	lines  int // acknowledged
}

// newFeeders creates the streams of the feeders, if the plan has any. One saturates one group, and
// eight most of them.
func newFeeders(l *load) (feeders []*feeder, _ error) {
	c := l.cluster
	if c.Plan.UploadTime == 0 || !c.uses(saturationMode, saturationShare) {
		return nil, nil
	}
	for i := range pick(c.Plan.Rand("feeders"), 1, 3, 8) {
		f := &feeder{load: l, stream: fmt.Sprint("fed/", i), random: c.Plan.Rand(fmt.Sprint("feeder ", i))}
		_, err := l.insist(f.random, "create "+f.stream, func(ctx context.Context, server *wire.Client) (wire.Reply, error) {
			return server.Create(ctx, f.stream, nil)
		})
		if err != nil {
			return nil, err
		}
		feeders = append(feeders, f)
	}
	return feeders, nil
}

// saturate slows the uploads down and runs the feeders, until ctx ends.
func (l *load) saturate(ctx context.Context) {
	if len(l.feeders) == 0 {
		return
	}
	defer l.cluster.slowUploads()()
	var all sync.WaitGroup
	for _, f := range l.feeders {
		all.Go(func() {
			if err := f.run(ctx); err != nil {
				l.cluster.Fail(err)
			}
		})
	}
	all.Wait()
}

// slowUploads delays the first upload of each cold object. Copies are quick, so that a change of
// store ends in time.
func (c *Cluster) slowUploads() (remove func()) {
	type run struct {
		uploads int
		last    time.Time
	}
	seen, runs := map[string]bool{}, map[*Server]run{}
	return c.AddStoreFault(func(r StoreRequest) StoreFault {
		if _, isObject := coldobject.ParseKey(r.Key); !isObject || !r.Write || seen[r.Key] {
			return StoreFault{}
		}
		seen[r.Key] = true // so its deletion is quick too
		next := run{1, time.Now()}
		if before := runs[r.Server]; time.Since(before.last) < 2*c.Plan.UploadTime {
			next.uploads += before.uploads
		}
		if runs[r.Server] = next; next.uploads%saturatedUploads == 0 {
			c.Count(saturationMode, 1)
		}
		return StoreFault{Delay: c.Plan.UploadTime}
	})
}

func (f *feeder) line(number int) []byte {
	return fmt.Appendf(nil, "%-*s\n", fedLine-1, fmt.Sprint(f.stream, " ", number))
}

// run appends until ctx ends, and then checks the stream.
func (f *feeder) run(ctx context.Context) error {
	var want []byte
	for ; sleep(ctx, f.load.cluster.Plan.UploadTime*2/3); f.lines++ {
		line := f.line(f.lines)
		_, err := f.load.insist(f.random, "append to "+f.stream, func(ctx context.Context, server *wire.Client) (wire.Reply, error) {
			return server.Append(ctx, f.stream, line, wire.Producer("feeder", 0, f.lines)...)
		})
		if err != nil {
			return err
		}
		want = append(want, line...)
	}
	got, err := f.load.readAll(f.random, f.stream)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("%s has %d bytes that differ from the %d acknowledged ones:\n%s", f.stream, len(got), len(want), got)
	}
	return err
}
