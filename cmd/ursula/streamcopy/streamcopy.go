// Package streamcopy copies streams from one Durable Streams server to another, for `ursula stream copy`.
//
// A copy keeps no state of its own. A later run compares the destination with the beginning of the source, and appends
// the rest. Runs may overlap: each append is conditional on its position. Every copy is read back before it counts.
//
// The package knows streams through core/client, and no flags.
package streamcopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/client"
)

const (
	// AtOnce is how many streams are copied at a time.
	AtOnce = 8

	// maxFollowed bounds the streams that a job with Follow remembers.
	maxFollowed = 100_000

	progressEvery = time.Second
)

// Pair is a stream and its copy.
type Pair struct {
	Name     string // for messages; unique in a job
	From, To *client.Stream
	Tail     client.Offset // of the source, if a listing has just shown that it is open there
}

// Job copies streams.
type Job struct {
	// Pairs lists the streams. It is called for each pass. An error is the last element.
	Pairs func(context.Context) iter.Seq2[Pair, error]
	// Growing says that Pairs may list new streams in a later pass.
	Growing bool
	// Follow is the pause between two passes; 0 means one pass. A job that follows ends when all streams are closed, unless
	// it is Growing. When its context ends, it makes a last pass.
	Follow time.Duration

	Out      io.Writer // gets a line for each copied stream: name, the source's last offset, the destination's
	Messages io.Writer // gets progress, warnings and failures

	mu             sync.Mutex
	open           map[string]*transfer // nil for one that has failed; only with Follow
	copied, failed int
	bytes          uint64 // copied or compared
	appended       uint64 // by the transfers that have ended
	reported       time.Time
}

// Run copies the streams. A stream that fails does not stop the others.
func (j *Job) Run(ctx context.Context) error {
	j.open, j.reported = make(map[string]*transfer), time.Now()
	err := j.pass(ctx, j.Follow == 0)
	if err == nil && j.Follow > 0 {
		err = j.follow(ctx)
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted: run the same command again to resume")
	}
	j.say("%d copied and verified, %d failed; %s read, %s appended", j.copied, j.failed, size(j.bytes), size(j.appended))
	if j.copied > 0 {
		j.say("offsets differ from the source's: readers must not use their old ones")
	}
	switch {
	case err != nil:
		return err
	case j.failed > 0:
		return fmt.Errorf("%d of %d streams were not copied", j.failed, j.failed+j.copied)
	case j.copied == 0:
		return errors.New("there is no stream to copy")
	}
	return nil
}

// follow makes passes until all streams are closed or ctx ends. An interrupt lets the pass in progress finish.
func (j *Job) follow(interrupt context.Context) error {
	ctx := context.WithoutCancel(interrupt)
	for first := true; j.Growing || j.anyOpen(); first = false {
		if first {
			j.say("caught up; following. For a cut-over, stop the source's writers, then interrupt this command once")
		}
		last := backoff.Sleep(interrupt, j.Follow) != nil
		if err := j.pass(ctx, last); err != nil || last {
			return err
		}
	}
	return j.pass(ctx, true)
}

func (j *Job) anyOpen() bool {
	for _, t := range j.open {
		if t != nil && !t.closed {
			return true
		}
	}
	return false
}

// pass brings all streams up to date.
func (j *Job) pass(ctx context.Context, last bool) error {
	var copying errgroup.Group
	copying.SetLimit(AtOnce)
	listed := make(map[*transfer]bool)
	start := func(t *transfer) { copying.Go(func() error { j.advance(ctx, t, last); return nil }) }
	for pair, err := range j.Pairs(ctx) {
		var t *transfer
		if err == nil {
			t, err = j.transferOf(pair)
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return errors.Join(err, copying.Wait())
		}
		if t != nil && j.Follow > 0 {
			listed[t] = true
		}
		if t != nil && (last || t.sliding || t.at == "" || !t.closed && pair.Tail != t.at) {
			start(t)
		}
	}
	_ = copying.Wait() // advance reports its errors
	var unlisted []*transfer
	for _, t := range j.open {
		if t != nil && !listed[t] {
			unlisted = append(unlisted, t)
		}
	}
	for _, t := range unlisted {
		start(t)
	}
	return errors.Join(copying.Wait(), ctx.Err())
}

// transferOf returns the transfer of a pair, or nil if it has failed.
func (j *Job) transferOf(pair Pair) (*transfer, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if t, known := j.open[pair.Name]; known {
		return t, nil
	}
	if len(j.open) == maxFollowed {
		return nil, fmt.Errorf("a run follows at most %d streams: give each run a part of them", maxFollowed)
	}
	t := &transfer{Pair: pair, progress: j.progress, warn: func(format string, args ...any) { j.say("%s: %s", pair.Name, fmt.Sprintf(format, args...)) }}
	if j.Follow > 0 {
		j.open[pair.Name] = t
	}
	return t, nil
}

// advance copies what is new in a stream. It verifies the copy after the first time, at its closure, and in the last pass.
// A closed stream stays in the job, because its attributes and snapshot can change, and it can be recreated.
func (j *Job) advance(ctx context.Context, t *transfer, last bool) {
	first, wasClosed := t.mirror == nil, t.closed
	if last {
		t.recheck()
	}
	err := t.catchUp(ctx)
	if err == nil && (first || last || t.closed != wasClosed) {
		err = t.settle(ctx)
	}
	deleted := !first && errors.Is(err, client.ErrNotFound) && isDeleted(ctx, t.From)
	switch {
	case err == nil && !last, ctx.Err() != nil && err != nil:
		return
	case deleted:
		t.warn("the source was deleted; the copy stays")
	case err != nil:
		t.warn("%v", err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.Follow > 0 {
		j.open[t.Name] = nil
	}
	if t.mirror != nil {
		j.appended += t.mirror.appended
	}
	switch {
	case deleted:
		delete(j.open, t.Name)
		if !j.Growing { // its list would bring it back
			j.open[t.Name], j.failed = nil, j.failed+1
		}
	case err != nil:
		j.failed++
	default:
		j.copied++
		fmt.Fprintf(j.Out, "%s\t%s\t%s\n", t.Name, t.at, t.mirror.verified)
	}
}

func isDeleted(ctx context.Context, s *client.Stream) bool {
	_, err := s.Head(ctx)
	return errors.Is(err, client.ErrNotFound)
}

func (j *Job) progress(bytes uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.bytes += bytes; bytes > 0 && time.Since(j.reported) >= progressEvery {
		j.reported = time.Now()
		fmt.Fprintf(j.Messages, "ursula: %s read so far\n", size(j.bytes))
	}
}

func (j *Job) say(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	fmt.Fprintf(j.Messages, "ursula: "+format+"\n", args...)
}

func size(bytes uint64) string {
	switch {
	case bytes < 1e3:
		return fmt.Sprintf("%d B", bytes)
	case bytes < 1e6:
		return fmt.Sprintf("%.1f kB", float64(bytes)/1e3)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}
