package buckets

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	clearAtOnce = 16 // streams
	// leftoversTimeout is how long the creation of a bucket waits for groups to report leftovers.
	leftoversTimeout = 2 * time.Second
	// releaseWait is how long a deletion waits for deleted forks to release their sources.
	releaseWait = 5 * time.Second
	releasePoll = 20 * time.Millisecond
	// searchWait is how long leftovers must stay before a deletion searches for forks in other
	// buckets. The search reads the forks of all buckets, and is needed only for those that release
	// 0.2 or earlier has created.
	searchWait = time.Second
)

var errClearing = store.Unavailable("expired streams of the bucket are still being removed, or forks in other buckets " +
	"are still copying its streams; repeat the request")

// Forks is what Leftovers needs of a fork.Driver.
type Forks interface {
	Complete(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error)
	Removed(group uint32)
}

// Leftovers implements namespace.Leftovers.
type Leftovers struct {
	Groups   *replica.Set
	Proposer Proposer
	Forks    Forks
	Logger   *slog.Logger
}

// Exist implements namespace.Leftovers.
func (l Leftovers) Exist(ctx context.Context, bucket string) bool {
	ctx, cancel := context.WithTimeout(ctx, leftoversTimeout)
	defer cancel()
	// A group without a leader must not block new buckets.
	left, _ := l.list(ctx, forward.List{Leftovers: bucket})
	return len(left) > 0
}

// Clear implements namespace.Leftovers.
func (l Leftovers) Clear(ctx context.Context, bucket string) error {
	ctx, cancel := context.WithTimeout(ctx, fork.CopyTimeout)
	defer cancel()
	err := l.removeAll(ctx, bucket)
	if err != nil && ctx.Err() != nil {
		return errClearing
	}
	return err
}

func (l Leftovers) removeAll(ctx context.Context, bucket string) error {
	var uncopied sync.Map // names of forks whose source has damaged bytes
	detach := func(ctx context.Context, s stream.Info) error {
		err := l.detach(ctx, s)
		if err == nil || errors.Is(err, store.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
		// The fork keeps its source, with the bytes that are intact. It must not keep the bucket.
		l.Logger.Warn("a fork cannot copy its source from a deleted bucket", "stream", s.Name, "source", s.Fork.Source, "error", err)
		uncopied.Store(s.Name, true)
		return nil
	}
	for progress, search := time.Now(), false; ; {
		left, err := l.list(ctx, forward.List{Leftovers: bucket})
		if err != nil || len(left) == 0 {
			return err
		}
		var forks []stream.Info
		if search = search || time.Since(progress) >= searchWait; search {
			forks, err = l.list(ctx, forward.List{ForksOf: bucket})
		}
		forks = slices.DeleteFunc(forks, func(s stream.Info) bool { _, failed := uncopied.Load(s.Name); return failed })
		if err == nil {
			err = eachStream(ctx, forks, detach)
		}
		if err == nil {
			err = eachStream(ctx, left, l.expire)
		}
		switch {
		case err != nil:
			return err
		case len(forks) > 0 || len(left) > l.Groups.Map().Groups():
			// A group lists only one pinned stream.
			progress, search = time.Now(), len(forks) > 0
		case search && time.Since(progress) > releaseWait:
			// A reference that stays must not keep the bucket for ever.
			l.Logger.Warn("a deleted stream is still referenced, and keeps its name and bytes", "stream", left[0].Name)
			return nil
		default:
			if err := backoff.Sleep(ctx, releasePoll+time.Since(progress)/2); err != nil {
				return err
			}
		}
	}
}

// detach gives a fork in another bucket its own copy.
func (l Leftovers) detach(ctx context.Context, s stream.Info) error {
	_, err := l.Forks.Complete(ctx, s.Name, s.Fork)
	if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrForkConflict) || errors.Is(err, stream.ErrBucketFull) {
		return nil // it was deleted meanwhile, or was pending and is abandoned
	}
	return err
}

// expire ends the grace period of an expired stream, and leaves any other as it is.
func (l Leftovers) expire(ctx context.Context, s stream.Info) error {
	g := l.Groups.GroupOf(s.Name)
	err := l.Proposer.Do(ctx, g, &stream.Command{Op: stream.OpExpire, Name: s.Name, SkipGrace: true})
	l.Forks.Removed(g)
	return replica.Unavailable(err)
}

// list returns the streams with which all groups answer a query.
func (l Leftovers) list(ctx context.Context, query forward.List) (all []stream.Info, err error) {
	err = askAll(ctx, l.Groups, query, func(listed forward.Listed) error {
		all = append(all, listed.Streams...)
		return nil
	})
	return all, err
}

func eachStream(ctx context.Context, streams []stream.Info, do func(context.Context, stream.Info) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(clearAtOnce)
	for _, s := range streams {
		all.Go(func() error { return do(ctx, s) })
	}
	return all.Wait()
}
