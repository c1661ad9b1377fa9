package transport

import (
	"context"
	"errors"
	"time"
)

var errOver = errors.New("the call is over")

// answerGrace is how long an answer may take after Over. A peer that is alive has sent it by
// then, and that costs less than a repetition.
const answerGrace = 100 * time.Millisecond

// outlast waits for the answer after Over. It returns why it gave up, or nil if the answer is
// there.
func (w *call) outlast(ctx context.Context, again bool) error {
	var late <-chan time.Time
	if again {
		t := time.NewTimer(answerGrace)
		defer t.Stop()
		late = t.C
	}
	select {
	case <-w.done:
		return nil
	case <-late:
		return errOver
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
