package repair

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

const (
	// patience is how long after its first failure a call is still repeated. That outlasts an
	// election or a restart.
	patience = time.Minute
	// attemptTimeout ends the wait for a node that answers probes, but is stuck. Checkpoints of
	// large groups take minutes.
	attemptTimeout = 30 * time.Minute
)

// patient repeats the calls of a Cluster that fail temporarily.
type patient struct {
	Cluster
	report func(Event)
}

func insist[T any](ctx context.Context, p patient, call func(context.Context) (T, error)) (T, error) {
	schedule := backoff.Schedule{First: 200 * time.Millisecond, Longest: 5 * time.Second}
	var end time.Time
	for failures := 1; ; failures++ {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		result, err := call(attempt)
		cancel()
		final := errors.Is(err, ErrRefused) || errors.Is(err, ErrUnsupported) || errors.Is(err, objstore.ErrNotFound)
		withheld := errors.Is(err, objstore.ErrArchived) || errors.Is(err, objstore.ErrRefused)
		if err == nil || final || withheld || ctx.Err() != nil {
			return result, err
		}
		if failures == 1 {
			end = time.Now().Add(patience)
			p.report(Event{Kind: Waiting, Err: err})
		}
		if !time.Now().Before(end) || backoff.Sleep(ctx, schedule.Pause(failures)) != nil {
			return result, err
		}
	}
}

func (p patient) do(ctx context.Context, call func(context.Context) error) error {
	_, err := insist(ctx, p, func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

func (p patient) Reclaim(ctx context.Context) error { return p.do(ctx, p.Cluster.Reclaim) }
func (p patient) Finish(ctx context.Context) error  { return p.do(ctx, p.Cluster.Finish) }

func (p patient) Describe(ctx context.Context) (Description, error) {
	return insist(ctx, p, func(ctx context.Context) (Description, error) { return p.Cluster.Describe(ctx) })
}

func (p patient) Objects(ctx context.Context, q Query) (ObjectPage, error) {
	return insist(ctx, p, func(ctx context.Context) (ObjectPage, error) { return p.Cluster.Objects(ctx, q) })
}

func (p patient) Ranges(ctx context.Context, q Query) (RangePage, error) {
	return insist(ctx, p, func(ctx context.Context) (RangePage, error) { return p.Cluster.Ranges(ctx, q) })
}

func (p patient) ReadStream(ctx context.Context, s *search.Stream, from, to uint64) ([]byte, error) {
	return insist(ctx, p, func(ctx context.Context) ([]byte, error) { return p.Cluster.ReadStream(ctx, s, from, to) })
}

func (p patient) Put(ctx context.Context, group uint32, key string, content []byte) (Outcome, error) {
	return insist(ctx, p, func(ctx context.Context) (Outcome, error) { return p.Cluster.Put(ctx, group, key, content) })
}

func (p patient) Salvage(ctx context.Context, group uint32, key string) (int64, error) {
	return insist(ctx, p, func(ctx context.Context) (int64, error) { return p.Cluster.Salvage(ctx, group, key) })
}

func (p patient) Replace(ctx context.Context, group uint32, with []Replacement) ([]Outcome, error) {
	return insist(ctx, p, func(ctx context.Context) ([]Outcome, error) { return p.Cluster.Replace(ctx, group, with) })
}
