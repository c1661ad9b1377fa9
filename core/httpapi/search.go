package httpapi

import (
	"context"

	"ursula/core/base/fair"
	"ursula/core/store"
)

// minSearches is the least number of searches that a server runs at a time.
const minSearches = 16

// searches limits the reads that fetch bytes to find the end of their page. Each holds a piece that
// is not reserved yet (see store.ReadRequest.Searches).
type searches struct{ budget *fair.Budget }

// newSearches sizes the limit by a quarter of the memory for responses.
func newSearches(answerBytes int64) searches {
	return searches{fair.New(max(answerBytes/4/store.PieceBytes, minSearches))}
}

// of returns one client's fair share.
func (s searches) of(client string) store.Limiter { return &searchLimiter{s.budget, client} }

type searchLimiter struct {
	budget *fair.Budget
	client string
}

// Acquire implements store.Limiter.
func (l *searchLimiter) Acquire(ctx context.Context) (func(), error) {
	claim := l.budget.Claim(l.client, nil)
	if !claim.Grow(ctx, 1, fair.NeverEvict) {
		return nil, ctx.Err()
	}
	return claim.Release, nil
}
