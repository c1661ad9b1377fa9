// Package streamcopy copies streams from one Durable Streams server to another, for `ursula stream
// copy`.
//
// A Job decides when each stream is polled, and a transfer then reconciles the destination with the
// source. It inspects both, and does what is missing. Any request may fail, so a failure needs no
// handling but another reconciliation. state.go has the states of a transfer, and the writes that
// each allows.
//
// Invariants:
//
//   - A stream counts as copied only after it was read back, and found to match a state of the
//     source.
//   - Each append is conditional on its position, so runs may overlap, and may be killed at any
//     time.
//   - The only state outside the process is the destination, with its checkpoints.
//   - A destination is deleted only with Job.Delete, if this copy created it and wrote all its
//     data, and if the source is another stream, on a server that has not lost its data.
//
// DESIGN.md has the reasons. The package knows streams through core/client, and no flags.
package streamcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
)

// Concurrency is how many streams are copied at a time.
const Concurrency = 8

// Job copies streams.
type Job struct {
	From, To *Location
	// Names are the streams below From and To. The empty name is From itself.
	Names []string
	// Prefix copies all streams whose URLs begin with From, in place of Names.
	Prefix bool
	// Delete passes deletions on, and replaces the copies of sources that were recreated or
	// restored.
	Delete bool
	// Follow is the pause between two passes; 0 means one pass. A job that follows ends when no
	// stream can change any more, which is never with Prefix. When its context ends, it makes a
	// last pass.
	Follow time.Duration

	// Out gets a line for each copied stream: name, the source's last offset, the destination's.
	Out      io.Writer
	Messages io.Writer // gets progress, warnings, failures and the summary

	summary     *summary
	schedule    *schedule
	continuity  *continuity
	nesting     *nesting
	passes      int
	workers     errgroup.Group
	concurrency int
	scanned     bool // findOrphans has succeeded
}

// Run copies the streams. A stream that fails does not stop the others.
func (j *Job) Run(ctx context.Context) error {
	j.begin(Concurrency)
	if j.Follow == 0 {
		return j.end(j.lastPass(ctx))
	}
	if err := j.follow(ctx); err != nil {
		return j.end(err)
	}
	if ctx.Err() != nil {
		j.summary.printf("making the last pass; a second interrupt abandons it")
	}
	return j.end(j.lastPass(context.WithoutCancel(ctx)))
}

func (j *Job) begin(workers int) {
	j.summary, j.schedule = newSummary(j.Out, j.Messages), newSchedule(j.Follow, j.newTransfer)
	j.continuity, j.nesting, j.concurrency = &continuity{source: j.From}, newNesting(j), workers
	j.workers.SetLimit(workers)
}

func (j *Job) end(err error) error {
	s := j.summary
	s.print()
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted: run the same command again to resume")
	case err != nil:
		return err
	case s.failed > 0:
		return fmt.Errorf("%d of %d streams were not copied", s.failed, s.failed+s.copied)
	case s.copied+s.gone == 0:
		return errors.New("there is no stream to copy")
	}
	return nil
}

func (j *Job) newTransfer(name string) (t *transfer, err error) {
	t = &transfer{nesting: j.nesting, seen: j.Prefix,
		state: unaligned, checkpoints: newCheckpoints(j.From.Canonical() + decode(name)), continuity: j.continuity,
		report: reporter{summary: j.summary, path: j.From.Path() + name}, mayDelete: j.Delete}
	t.dest.task = &t.task
	if t.from.endpoint, err = j.From.open(name, nil); err == nil {
		t.to, err = j.To.open(name, nil)
	}
	return t, err
}

// follow makes passes until the last one is due. An interrupt before all streams were visited once
// is an error.
func (j *Job) follow(interrupt context.Context) error {
	ctx, stop := context.WithCancel(interrupt)
	var watching sync.WaitGroup
	defer func() {
		stop()
		watching.Wait()
		j.wait()
	}()
	listFailure, caughtUp := "", false
	for first := true; ; first = false {
		err := j.pass(ctx)
		if first {
			j.wait()
		}
		switch {
		case first && ctx.Err() != nil:
			return context.Canceled
		case ctx.Err() != nil:
			return nil
		case j.nesting.err() != nil:
			return errNested
		case errors.Is(err, errTooMany), first && err != nil && !isTemporary(err):
			return err
		case err == nil:
			listFailure = ""
		case err.Error() != listFailure:
			listFailure = err.Error()
			j.summary.printf("%v; trying again", err)
		}
		if first && j.Prefix {
			watching.Go(func() { j.watch(ctx) })
		}
		pending, failing, open := j.schedule.count()
		if open == 0 && !j.Prefix {
			return nil
		}
		if !caughtUp && err == nil && pending == 0 {
			caughtUp = true
			j.sayCaughtUp(failing)
		}
		if backoff.Sleep(ctx, j.Follow) != nil {
			return nil
		}
	}
}

func (j *Job) sayCaughtUp(failing int) {
	except := ""
	if failing > 0 {
		except = fmt.Sprintf(", except for %d streams that fail", failing)
	}
	j.summary.printf("caught up%s; following. For a cut-over, stop the source's writers, then interrupt this command once", except)
}

// pass starts to reconcile the streams that are due. It does not wait for them, so a slow one
// delays no others.
func (j *Job) pass(ctx context.Context) error {
	if j.Delete && j.passes%checkEvery == 0 {
		// A deletion takes a reading of its own, and reports the error.
		_, _ = j.continuity.read(ctx)
	}
	j.passes++
	err := j.discover(ctx)
	for _, v := range j.schedule.due(time.Now()) {
		j.workers.Go(func() error { j.visit(ctx, v); return nil })
	}
	return err
}

func (j *Job) visit(ctx context.Context, v visit) {
	err := ctx.Err()
	if err == nil {
		err = v.reconcile(ctx, v.depth)
	}
	if ctx.Err() != nil || errors.Is(err, errNested) {
		return // the job ends, or its last pass continues
	}
	switch {
	case err == nil && v.failure != "" && v.state != gone:
		v.report.warn("up to date again")
	case err == nil || err.Error() == v.failure:
	case v.ended(err):
		v.report.fail(err)
	default:
		v.report.warn("%v; trying again", err)
	}
	if v.state == gone && err == nil && j.Prefix && j.schedule.drop(v.entry) {
		j.summary.finish(v.transfer, nil)
		return
	}
	j.schedule.done(v.entry, err, time.Now())
}

func (j *Job) wait() { _ = j.workers.Wait() } // workers report their errors

// lastPass reconciles every stream, and counts the results. It keeps no streams in memory that were
// not there before.
func (j *Job) lastPass(ctx context.Context) error {
	scanErr := j.findOrphans(ctx)
	finish := func(t *transfer) {
		j.workers.Go(func() error {
			if err := t.reconcile(ctx, final); err == nil || ctx.Err() == nil && !errors.Is(err, errNested) {
				j.summary.finish(t, err)
			}
			return nil
		})
	}
	listErr := j.each(ctx, func(s listed) error {
		t, err := j.schedule.take(s.name)
		if err == nil {
			finish(t)
		}
		return errors.Join(err, ctx.Err(), j.nesting.err())
	})
	for _, t := range j.schedule.takeAll() {
		finish(t)
	}
	j.wait()
	if ctx.Err() != nil {
		return context.Canceled
	}
	return cmp.Or(j.nesting.err(), listErr, scanErr)
}
