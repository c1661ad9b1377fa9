package ask

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

const (
	// HedgeDelay is how long a read waits for a nearby source before it asks the next one.
	HedgeDelay = time.Second
	// OneAtATime is a hedge delay that disables hedging, for requests such as writes that must not
	// run on two sources at once.
	OneAtATime = time.Duration(math.MaxInt64)
	// Nobody is the result if no source has answered.
	Nobody = -1
)

// TimeFor returns what to add to the hedge delay for a read of the given size.
func TimeFor(bytes int) time.Duration { return time.Duration(bytes>>20) * time.Second }

// First tries the sources 0 to sources-1 in turn, each at most once, and returns the first for
// which query returns true. After hedgeDelay it tries two at a time: a hung source then causes no
// further delay, and a slow one may still answer.
//
// query must return when its context ends. No call of it outlasts First.
func First(ctx context.Context, hedgeDelay time.Duration, sources int, query func(ctx context.Context, source int) bool) int {
	return Fill(ctx, hedgeDelay, sources, nil, func(ctx context.Context, source int, _ []byte) bool { return query(ctx, source) })
}

// Fill is First for sources that read into dst. Concurrent reads get separate buffers; dst ends up
// with the bytes of the source that answered.
func Fill(ctx context.Context, hedgeDelay time.Duration, sources int, dst []byte, read func(ctx context.Context, source int, dst []byte) bool) int {
	if sources == 0 {
		return Nobody
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asked, winner atomic.Int64
	winner.Store(Nobody)
	take := func() int64 { return asked.Add(1) - 1 }
	worker := func(source int64, dst []byte) (won bool) {
		for ; source < int64(sources) && (source == 0 || ctx.Err() == nil); source = take() {
			if read(ctx, int(source), dst) {
				defer cancel()
				return winner.CompareAndSwap(Nobody, source)
			}
		}
		return false
	}
	first, second := take(), make(chan []byte, 1)
	late := time.AfterFunc(hedgeDelay, func() {
		var answer []byte
		if source := take(); source < int64(sources) {
			if spare := make([]byte, len(dst)); worker(source, spare) {
				answer = spare
			}
		}
		second <- answer
	})
	worker(first, dst)
	if !late.Stop() {
		copy(dst, <-second)
	}
	return int(winner.Load())
}

// SkipFor is how long a preferred source comes second after it was late, so that a long response
// does not wait for it before each piece.
const SkipFor = 10 * time.Second

// Preferred is a source that is asked before another one, unless it was late a moment ago. The zero
// value is ready.
type Preferred struct{ lateUntil atomic.Pointer[time.Time] }

// Fill is like the function Fill, for the preferred source and the other one. It reports whether
// the other one has answered.
func (p *Preferred) Fill(ctx context.Context, hedgeDelay time.Duration, dst []byte, preferred, other func(context.Context, []byte) bool) (fromOther bool) {
	at := 0 // index of the preferred source
	if until := p.lateUntil.Load(); until != nil && time.Now().Before(*until) {
		at = 1
	}
	overtaken := false
	winner := Fill(ctx, hedgeDelay, 2, dst, func(ctx context.Context, source int, dst []byte) bool {
		if source != at {
			return other(ctx, dst)
		}
		answered := preferred(ctx, dst)
		overtaken = ctx.Err() != nil
		return answered
	})
	if winner == 1 && at == 0 && overtaken {
		p.lateUntil.Store(new(time.Now().Add(SkipFor)))
	}
	return winner == 1-at
}
