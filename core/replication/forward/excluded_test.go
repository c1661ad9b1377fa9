package forward_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
)

func TestAWaitingCommandEndsWhenItsNodeIsExcluded(t *testing.T) {
	for first, want := range map[error]error{rpc.ErrUnreachable: forward.ErrExcluded, io.EOF: group.ErrUnknownOutcome} {
		synctest.Test(t, func(t *testing.T) {
			e, _, _, calls := pair()
			began, answer := time.Now(), calls.answer
			e.GiveUpWhile(func() bool { return time.Since(began) >= time.Second })
			calls.answer = func(context.Context, message) ([]byte, error) {
				if len(calls.messages()) == 1 {
					return nil, first
				}
				return nil, rpc.ErrUnreachable
			}
			_, err := e.Propose(t.Context(), numbered(0))
			if took := time.Since(began); !errors.Is(err, want) || took.Round(100*time.Millisecond) != time.Second {
				t.Errorf("%v: %v after %v, want %v after 1s", first, err, took, want)
			}
			calls.answer = answer
			if _, err := e.Propose(t.Context(), numbered(0)); err != nil {
				t.Errorf("with a leader that accepts the node: %v", err)
			}
		})
	}
}

func TestAnExcludedNodeWaitsForNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, here, _, _ := pair()
		here.elect("", false)
		e.GiveUpWhile(func() bool { return true })
		began := time.Now()
		_, write := e.Propose(t.Context(), addition("x"))
		read := e.Confirm(t.Context())
		if took := time.Since(began); !errors.Is(write, forward.ErrExcluded) || !errors.Is(read, forward.ErrExcluded) || took > 100*time.Millisecond {
			t.Errorf("write: %v, read: %v, after %v", write, read, took)
		}
	})
}
