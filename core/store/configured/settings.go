// Package configured applies the settings of a bucket (namespace.Settings) to reads and writes of
// its streams.
//
//   - Reader follows message_offsets and yjs. It wraps the store.Reader of a server.
//   - Folds serves the folds that compact_state makes. A fold outlives the setting, so Folds
//     ignores it. It wraps each source of streams, a node or the object store, because an edge
//     chooses between those by the finished page.
//   - Writes follows message_offsets and yjs, before a command is proposed.
//
// The package does not know HTTP or nodes. The settings that need a group's state (limits, TTL,
// retention, and the making of folds) are applied by its leader, in package buckets.
package configured

import (
	"context"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Settings provides the settings of buckets. Its answers may lag behind a change. Its methods may
// be called concurrently.
type Settings interface {
	// Cached returns the settings of a bucket, or false if Find would have to look them up. It does
	// not block.
	Cached(bucket string) (namespace.Settings, bool)
	// Find returns the settings of a stream's bucket, and looks them up if they are not cached.
	// Errors are as in store.Reader.
	Find(ctx context.Context, name stream.Name) (namespace.Settings, error)
}

// NoSettings are the Settings of a server whose buckets have none.
type NoSettings struct{}

func (NoSettings) Cached(string) (namespace.Settings, bool) { return namespace.Settings{}, true }

func (NoSettings) Find(context.Context, stream.Name) (namespace.Settings, error) {
	return namespace.Settings{}, nil
}
