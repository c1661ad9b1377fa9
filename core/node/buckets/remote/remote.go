// Package remote keeps its callers compiling until they use package buckets.
package remote

import (
	"context"

	"ursula/core/node/buckets"
)

type Buckets = buckets.Service

func NewClient(members func() []string, call func(context.Context, string, []byte) ([]byte, error)) *buckets.Client {
	return buckets.NewClient(members, call)
}

func Answer(ctx context.Context, b Buckets, payload []byte) ([]byte, error) {
	return buckets.Answer(ctx, b, payload)
}
