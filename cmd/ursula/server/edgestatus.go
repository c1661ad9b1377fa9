package server

import (
	"context"
	"encoding/json"
	"time"

	"ursula/control/placement/place"
)

// statusTimeout is how long an edge waits for members to describe the cluster.
const statusTimeout = 2 * time.Second

// status describes the cluster as one of its members sees it, or reports false if none answers.
func (e *edge) status() (status place.Status, known bool) {
	ctx, cancel := context.WithTimeout(e.ctx, statusTimeout)
	defer cancel()
	for _, id := range e.view.IDs() {
		answer, err := calls{e.links}.Call(ctx, id, methodStatus)
		if err == nil && json.Unmarshal(answer, &status) == nil {
			return status, true
		}
	}
	return place.Status{}, false
}

// answerStatus answers methodStatus.
func (c *cluster) answerStatus(context.Context, string, []byte) ([]byte, error) {
	k := c.reconciler.Load()
	if k == nil {
		return nil, errStarting
	}
	return json.Marshal(k.Status())
}
