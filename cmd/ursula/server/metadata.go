package server

import (
	"context"
	"encoding/json"
	"errors"

	"ursula/core/base/rpc"

	"ursula/core/node"
	"ursula/core/routing"
	"ursula/infra/rpc/transport"
)

// metadataRequest is the body of rpc.Metadata, and metadataAnswer the answer.
type (
	metadataRequest struct {
		Key     string `json:"key"`
		Version uint64 `json:"version"` // that the node knows
	}
	metadataAnswer struct {
		Value   []byte `json:"value,omitempty"`
		Version uint64 `json:"version"`
	}
)

// nextMetadata implements node.Cluster's Metadata.
func nextMetadata(ctx context.Context, c rpc.Caller, node, key string, version uint64) (value []byte, now uint64, err error) {
	request, err := json.Marshal(metadataRequest{key, version})
	if err != nil {
		return nil, version, err
	}
	text, err := c.Call(ctx, node, rpc.Metadata, request)
	if err != nil {
		return nil, version, err
	}
	var answer metadataAnswer
	err = json.Unmarshal(text, &answer)
	return answer.Value, answer.Version, err
}

func metadataFrom(c rpc.Caller) func(context.Context, string, string, uint64) ([]byte, uint64, error) {
	return func(ctx context.Context, node, key string, version uint64) ([]byte, uint64, error) {
		return nextMetadata(ctx, c, node, key, version)
	}
}

var errOwnMetadata = errors.New("edges may read the map of slots only")

// answerMetadata answers rpc.Metadata. Edges must not get other values, such as the admin secret.
func (c *cluster) answerMetadata(ctx context.Context, from string, payload []byte) ([]byte, error) {
	var r metadataRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}
	if transport.IsEdge(from) && r.Key != routing.RecordKey && r.Key != node.BucketsChanged && r.Key != scrubbedKey {
		return nil, errOwnMetadata
	}
	if c.reconciler.Load() == nil {
		return nil, rpc.ErrStarting
	}
	value, now, err := c.node.NextMetadata(ctx, r.Key, r.Version)
	if err != nil {
		return nil, err
	}
	return json.Marshal(metadataAnswer{value, now})
}
