package page

import (
	"context"

	"ursula/core/store"
	"ursula/core/stream"
)

// needsSearch reports whether the end of a page of at most limit bytes depends on those bytes.
func needsSearch(info *stream.Info, from, limit uint64) bool {
	return info.Tail-from > limit && (info.JSON || stream.IsText(info.ContentType))
}

// search is one page's place in store.ReadRequest.Searches. It is for one goroutine.
type search struct {
	limiter store.Limiter
	release func() // nil without a place
}

// searchKey is the context key of a *search that begins only if it reaches a cold span.
type searchKey struct{}

// begin is called before cold bytes are read. It waits for a place, unless s is nil or has one.
func (s *search) begin(ctx context.Context) error {
	err := store.BeginCold(ctx)
	if err == nil && s != nil && s.release == nil {
		s.release, err = s.limiter.Acquire(ctx)
	}
	return err
}

func (s *search) end() {
	if s.release != nil {
		s.release()
	}
}
