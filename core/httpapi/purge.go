package httpapi

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	purgeTime   = 30 * time.Second // of a request; the client goes on with the next one
	purgePause  = 100 * time.Millisecond
	purgeAtOnce = 32 // streams
)

// purge deletes a bucket with all its streams, also those that clients go on making. What is deleted stays so if it fails. It returns
// context.DeadlineExceeded if there are more streams than it can delete in time.
func (h *Handler) purge(ctx context.Context, bucket string) error {
	ctx, cancel := context.WithTimeout(ctx, purgeTime)
	defer cancel()
	for {
		err := h.deleteStreams(ctx, bucket)
		if err == nil {
			err = h.opts.Buckets.Delete(ctx, bucket)
		}
		if !errors.Is(err, stream.ErrBucketNotEmpty) && !errors.Is(err, namespace.ErrInUse) {
			return err
		}
		select { // many expired streams, which no list has, may keep a bucket for a moment
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(purgePause):
		}
	}
}

// deleteStreams goes through a bucket until a pass finds no stream. Each page begins after the last one, because
// deleted sources of forks remain, and a listing has to skip them.
func (h *Handler) deleteStreams(ctx context.Context, bucket string) error {
	for after := stream.Name(""); ; {
		found, _, err := h.opts.Buckets.Streams(ctx, bucket+"/", after, mostListed)
		if err != nil || len(found) == 0 && after == "" {
			return err
		}
		if after = ""; len(found) == mostListed {
			after = found[len(found)-1].Name
		}
		all, ctx := errgroup.WithContext(ctx)
		all.SetLimit(purgeAtOnce)
		for _, s := range found {
			all.Go(func() error {
				err := h.opts.Writer.Delete(ctx, s.Name)
				if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) {
					return nil
				}
				return err
			})
		}
		if err := all.Wait(); err != nil {
			return err
		}
	}
}
