package client

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

// Linked returns the paths of the streams that begin with prefix, as the server spells them, on a
// server without listings. It creates a subscription whose pattern links these streams, reads it,
// and deletes it. Its id follows from the prefix, so a later call deletes one that an interrupted
// call has left.
func (b *Bucket) Linked(ctx context.Context, prefix string) (paths []string, err error) {
	pattern := prefix[:strings.LastIndexByte(prefix, '/')+1] + "**"
	sum := sha256.Sum256([]byte(pattern))
	id := fmt.Sprintf("ursula-list-%x", sum[:8])
	s, err := b.Stream("__ds/subscriptions/" + id)
	if err != nil {
		return nil, err
	}
	// Marshaling strings never fails.
	body, _ := json.Marshal(map[string]string{"type": "pull-wake", "pattern": pattern, "wake_stream": id})
	var subscription struct{ Streams []struct{ Path string } }
	r := request{op: "list by subscription", method: http.MethodPut, header: http.Header{headerContentType: {"application/json"}}}
	r.document = objectWith("streams", "subscription_id")
	if err := s.doJSON(ctx, r, body, &subscription); err != nil {
		return nil, err
	}
	for _, link := range subscription.Streams {
		if strings.HasPrefix(link.Path, prefix) {
			paths = append(paths, link.Path)
		}
	}
	return paths, s.withRetries(ctx, func() error { return s.Delete(ctx) })
}
