package forward_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// A leader is busy for 15 s. The first request gives up, and the second outlasts that.
func TestABusyLeaderIsNotAMissingLeader(t *testing.T) {
	failure := func(_ any, err error) error { return err }
	command := &stream.Command{Op: stream.OpAppend, Name: name}
	var engine *forward.Engine
	var remote *forward.Remote
	for test, c := range map[string]struct {
		refused rpc.Method
		request func(context.Context) error
	}{
		"FollowerWrites": {rpc.Propose, func(ctx context.Context) error { return failure(engine.Propose(ctx, command)) }},
		"FollowerReads":  {rpc.ReadIndex, func(ctx context.Context) error { return engine.Confirm(ctx) }},
		"EdgeLooksUp":    {rpc.Leader, func(ctx context.Context) error { return failure(remote.Propose(ctx, command)) }},
		"EdgeWrites":     {rpc.Propose, func(ctx context.Context) error { return failure(remote.Propose(ctx, command)) }},
		"EdgeReads":      {rpc.Plan, func(ctx context.Context) error { return failure(remote.Plan(ctx, &forward.Query{Name: name})) }},
		"NodeLists":      {rpc.List, func(ctx context.Context) error { return failure(remote.List(ctx, forward.List{})) }},
	} {
		t.Run(test, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				until := time.Now().Add(15 * time.Second)
				answer := to(forward.NewServer(&fakeNode{groups: map[uint32]*fakeLocal{theGroup: newLocal("b", true)}}))
				calls := &fakeCalls{answer: func(ctx context.Context, m message) ([]byte, error) {
					if m.method == c.refused && time.Now().Before(until) {
						return nil, fmt.Errorf("%w: %w", rpc.ErrUnreachable, rpc.ErrBusy)
					}
					return answer(ctx, m)
				}}
				engine = forward.New(theGroup, "a", newLocal("b", false), calls, forward.NewReadIndex(&fakeNode{}, calls), fixed(0))
				remote = forward.NewRemote(theGroup, func(uint32) []string { return []string{"b"} }, forward.NewPlans(calls))
				if err := c.request(t.Context()); !errors.Is(err, group.ErrOverloaded) || errors.Is(err, group.ErrNoLeader) {
					t.Errorf("the first request: %v", err)
				}
				if err := c.request(t.Context()); err != nil {
					t.Errorf("the second request: %v", err)
				}
				if n := engine.Stats().NoLeader + remote.Stats().NoLeader; n != 0 {
					t.Errorf("%d commands are counted as without a leader", n)
				}
			})
		})
	}
}

// priorities keeps the priority of the last command.
type priorities struct {
	rpc.Caller
	last bool
}

func (p *priorities) CallUntil(_ context.Context, u rpc.Until, _ string, _ rpc.Method, _ ...[]byte) ([]byte, error) {
	p.last = u.Priority
	return stream.AppendResult([]byte{0}, &stream.Result{}), nil
}

func TestOnlyTheClustersCommandsHavePriority(t *testing.T) {
	calls := new(priorities)
	e := forward.New(theGroup, "a", newLocal("b", false), calls, nil, fixed(0))
	for op, want := range map[stream.Op]bool{stream.OpMetadata: true, stream.OpAppend: false, stream.OpTouch: false, stream.OpRetain: false} {
		if _, err := e.Propose(t.Context(), &stream.Command{Op: op}); err != nil || calls.last != want {
			t.Errorf("operation %d has priority: %t, %v", op, calls.last, err)
		}
	}
}
