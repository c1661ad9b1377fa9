package store

import (
	"context"

	"ursula/core/stream"
)

// restartTries limits the reads from one start.
const restartTries = 3

// start identifies what a new reader of a stream begins with.
type start struct{ id, first, fold, snapshot uint64 }

func startOf(info *stream.Info) start {
	s := start{id: info.ID, first: info.First}
	if info.Fold != nil {
		s.fold = info.Fold.ID
	}
	if info.Snapshot != nil {
		s.snapshot = info.Snapshot.ID
	}
	return s
}

// Restart runs a read whose start may be removed meanwhile, by a trim, a new fold or snapshot, or a
// recreation of the stream. It calls read with the stream's current state, and again for as long as
// read reports that its start was gone. It gives up only when the start has stopped changing, so a
// read outlasts any number of changes.
//
// Restart returns the error of Head or of ctx. The outcome of the read is for the caller to keep.
func Restart(ctx context.Context, r Reader, name stream.Name, read func(current *stream.Info) (gone bool)) error {
	var last start
	for tries := 0; tries < restartTries; tries++ {
		info, err := r.Head(ctx, name)
		if err != nil {
			return err
		}
		if now := startOf(&info); now != last {
			last, tries = now, 0
		}
		if !read(&info) {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}
