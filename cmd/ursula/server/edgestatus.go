package server

import (
	"context"
	"encoding/json"
	"time"

	"ursula/core/base/rpc"

	"ursula/control/placement/place"
)

// statusTimeout is how long an edge waits for members to describe the cluster.
const statusTimeout = 2 * time.Second

// status describes the cluster as one of its members sees it, or reports false if none answers.
func (e *edge) status() (status place.Status, known bool) {
	ctx, cancel := context.WithTimeout(e.ctx, statusTimeout)
	defer cancel()
	for _, id := range e.view.IDs() {
		answer, err := e.links.Call(ctx, id, rpc.Status)
		if err == nil && json.Unmarshal(answer, &status) == nil {
			return status, true
		}
	}
	return place.Status{}, false
}

// answerStatus answers rpc.Status.
func (c *cluster) answerStatus(context.Context, string, []byte) ([]byte, error) {
	k := c.reconciler.Load()
	if k == nil {
		return nil, rpc.ErrStarting
	}
	return json.Marshal(k.Status())
}
