package clients

import (
	"bytes"
	"context"
	"fmt"
	"net/http"

	"ursula/integration/lib/wire"
)

// newBucketSubscriber returns a pull-wake subscriber at the root of its own bucket, whose streams
// have deep paths. It uses the id and paths of the given subscriber of the built-in bucket, so each
// notices what leaks from the other.
//
// It begins once the cluster has the feature version for it, which some histories never reach.
func newBucketSubscriber(p baseClient, twin *subscriber) *subscriber {
	bucket := fmt.Sprint("rooted-", p.id)
	s := blankSubscriber(p, "/v1/buckets/"+bucket+"/stream/", twin.id, "")
	s.finish = func() {}
	s.plan = func(ctx context.Context) {
		const keys = "/v1/streams/__ds/jwks.json"
		tooEarly := false
		reply, err := s.call(ctx, s.anyNode(), "GET "+keys, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			reply, err := node.Do(ctx, http.MethodGet, keys, nil)
			tooEarly = bytes.Contains(reply.Body, []byte("feature version"))
			if tooEarly {
				return wire.Reply{}, nil // a healthy cluster may give this 503
			}
			return reply, err
		})
		if err == nil && !tooEarly && reply.OK() {
			s.then(http.MethodPut, "/"+bucket, nil, s.expect("", http.StatusCreated, http.StatusConflict))
			s.subscribe()
			s.then(http.MethodGet, s.path(""), nil, s.expect(kindRoot, http.StatusOK))
		}
	}
	return s
}
