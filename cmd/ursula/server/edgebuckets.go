package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ursula/core/base/rpc"

	"ursula/cmd/ursula/config"
	"ursula/core/httpapi/access"
	"ursula/core/node/buckets/remote"
	"ursula/core/store"
)

// buckets returns the buckets as an edge has them: members carry out what is to be done.
func (e *edge) buckets() *remote.Client {
	return remote.NewClient(e.view.IDs, func(ctx context.Context, member string, payload []byte) ([]byte, error) {
		return e.links.Call(ctx, member, rpc.Buckets, payload)
	})
}

// answerBuckets answers rpc.Buckets.
func (c *cluster) answerBuckets(ctx context.Context, _ string, payload []byte) ([]byte, error) {
	if c.reconciler.Load() == nil {
		return nil, rpc.ErrStarting
	}
	return remote.Answer(ctx, c.node.Buckets(), payload)
}

// settingsHold is how long an edge goes by the settings of buckets after a member has answered it last.
const settingsHold = 10 * time.Second

// isCutOff reports that an edge may not hear when a bucket is public no more, while it can read the streams from the store.
func (s *Server) isCutOff() bool {
	return s.edge != nil && s.config.Stale != config.StaleServe && s.edge.view.Age() > settingsHold
}

// oncePublic is a policy that gives no final refusal to readers of a bucket that was public when the edge was cut off.
type oncePublic struct {
	access.Policy
	was func(bucket string) bool
}

var errCutOff = fmt.Errorf("%w: no node can tell whether the bucket is public still", store.ErrUnavailable)

// Allow implements access.Policy.
func (p oncePublic) Allow(r *http.Request, op access.Operation, name string) (access.Grant, error) {
	grant, err := p.Policy.Allow(r, op, name)
	bucket, _, _ := strings.Cut(name, "/")
	if err != nil && op == access.Read && !errors.Is(err, access.ErrThrottled) && p.was(bucket) {
		err = errCutOff
	}
	return grant, err
}
