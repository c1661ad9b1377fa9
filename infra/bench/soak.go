package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
)

// Soak is one uninterrupted Append load at a fixed rate, measured in two windows: the first
// seconds, and the rest.
type Soak struct {
	Append
	First     time.Duration
	Dir       string // the probe's directory, on the servers' disk
	Followers int    // number of streams with a live reader; they must be JSON
	Replay    Replay // runs only in the second window
	// Watch runs during the second window, which ends when it returns, or else after
	// Options.Duration.
	Watch func(ctx context.Context)
}

// The probe writes and syncs on the servers' disk. If its tail latency is as high as theirs, the
// disk or the CPU is the bottleneck.
const (
	probeRate    = 50 // per second
	probePayload = 4 << 10
)

// Windows runs the load, and returns the result of each window.
func (s Soak) Windows(ctx context.Context, t Target, opts Options) (first, rest Result, err error) {
	if s.Rate <= 0 || s.Followers > s.Streams || s.Followers > 0 && s.ContentType != "application/json" {
		return first, rest, errors.New("a soak needs a rate, and a JSON stream for each follower")
	}
	probe, err := Datasync{Dir: s.Dir}.create()
	if err != nil {
		return first, rest, fmt.Errorf("prepare a file to sync: %w", err)
	}
	defer os.Remove(probe.Name())
	defer probe.Close()
	r := &soakRun{
		Soak:       s,
		target:     t,
		name:       runName(),
		probe:      probe,
		appends:    newRecorder(),
		syncs:      newRecorder(),
		deliveries: newRecorder(),
		replays:    newRecorder(),
	}
	r.history, err = s.Replay.fill(ctx, t, r.replays)
	if err != nil {
		return first, rest, err
	}
	defer r.history.close()
	err = s.withStreams(ctx, t, r.name, func(load *loop, work [][]*call) error {
		if err := load.start(ctx, t, r.appends, work); err != nil {
			return err
		}
		defer load.stop()
		first, rest = r.windows(load.context(ctx), opts, load, work)
		return ctx.Err()
	})
	return first, rest, err
}

type soakRun struct {
	Soak
	target                              Target
	name                                string
	probe                               *os.File
	history                             replayers
	appends, syncs, deliveries, replays *recorder
}

func (r *soakRun) windows(ctx context.Context, opts Options, load *loop, work [][]*call) (first, rest Result) {
	var beside sync.WaitGroup
	defer beside.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	beside.Go(func() {
		onSchedule(ctx, probeRate, 1, r.syncs, func(_, i int) error {
			return writeThrough(r.probe, make([]byte, probePayload), int64(i)*probePayload%datasyncFile)
		})
	})
	for id := range r.Followers {
		// Streams are written in order, so neighbors would get their messages in a burst.
		s := id * r.Streams / r.Followers
		worker, turn := s%len(work), s/len(work) // as in distribute
		f := &follower{target: r.target, path: r.target.streamPath(r.name, s), id: id, rec: r.deliveries,
			due: func(i int) time.Time { return load.schedule.due(worker, i*len(work[worker])+turn) }}
		beside.Go(func() { f.run(ctx) })
	}
	first = r.window(ctx, Options{Warmup: opts.Warmup, Duration: r.First, Progress: opts.Progress}, load)
	watched, end := context.WithCancel(ctx)
	beside.Go(func() {
		r.Watch(watched)
		end()
	})
	beside.Go(func() { r.history.run(ctx, r.Replay.Rate, r.replays) })
	opts.Warmup = 0
	return first, r.window(watched, opts, load)
}

func (r *soakRun) window(ctx context.Context, opts Options, load *loop) Result {
	s := measure(ctx, r.target, opts, "soak "+r.target.Name, r.appends, r.syncs, r.deliveries, r.replays)
	done, _ := r.appends.count()
	result := load.result(r.Append, r.target, r.appends, s)
	result.add("duration", s.elapsed.Seconds(), unitSeconds)
	result.add("accepted", 100*float64(done)/s.elapsed.Seconds()/float64(r.Rate), unitPercent)
	result.add("refused or failed", float64(result.ErrorCount()), unitCount)
	result.addRecorded("probe", r.syncs)
	if r.Followers > 0 {
		result.add("deliveries", float64(result.addRecorded("delivery", r.deliveries))/s.elapsed.Seconds(), unitRate)
	}
	if r.Replay.Readers > 0 {
		result.add("replayed", float64(result.addRecorded("replay", r.replays))*replaySize/(1<<20)/s.elapsed.Seconds(), unitMiBRate)
	}
	return result
}
