package server

import (
	"context"
	"encoding/json"

	"ursula/core/base/rpc"

	"ursula/core/cold/manifest"
)

// statuses asks a member what it confirms for the manifest's heartbeat.
func (c *member) statuses(ctx context.Context, member string) (found map[uint32]manifest.GroupStatus, err error) {
	answer, err := c.Links.Call(ctx, member, rpc.Statuses)
	if err != nil {
		return nil, err
	}
	return found, json.Unmarshal(answer, &found)
}

// answerStatuses answers rpc.Statuses.
func (c *member) answerStatuses(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	if c.Reconciler() == nil {
		return nil, rpc.ErrStarting
	}
	return json.Marshal(c.node.Statuses(ctx))
}
