package server

import (
	"context"
	"encoding/json"

	"ursula/core/base/rpc"

	"ursula/core/store/namespace"
)

// count asks a member what buckets have in the groups that it leads, and tells it what they have in all.
func (c *cluster) count(ctx context.Context, member string, totals map[string]namespace.Used) (found namespace.Count, err error) {
	question, err := json.Marshal(totals)
	if err != nil {
		return found, err
	}
	answer, err := c.links.Call(ctx, member, rpc.Count, question)
	if err != nil {
		return found, err
	}
	return found, json.Unmarshal(answer, &found)
}

// answerCount answers rpc.Count.
func (c *cluster) answerCount(_ context.Context, _ string, payload []byte) ([]byte, error) {
	var totals map[string]namespace.Used
	if err := json.Unmarshal(payload, &totals); err != nil {
		return nil, err
	}
	if c.reconciler.Load() == nil {
		return nil, rpc.ErrStarting
	}
	return json.Marshal(c.node.Count(totals))
}
