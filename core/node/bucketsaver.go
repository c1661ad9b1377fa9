package node

import (
	"context"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// bucketSavePause is the least time between two checkpoints that changes of buckets cause.
const bucketSavePause = 5 * time.Second

// bucketSaver has group 0 write a checkpoint soon after a bucket has changed. A restore combines
// checkpoints of different moments, and outdated settings could expose or delete the newer data of
// other groups.
//
// Only the leader acts. If it fails first, its successor begins with a checkpoint anyway.
type bucketSaver struct {
	store *objectStore
	kick  chan struct{}
}

// applied is called after a replica has applied a log entry. It does not block.
func (s *bucketSaver) applied(group uint32) {
	if group == replica.MetadataGroup && s.unsaved() != nil {
		dirty.Wake(s.kick)
	}
}

// unsaved returns group 0 if this node leads it, and a bucket has changed since its last checkpoint
// began. The flusher repeats a checkpoint that fails.
func (s *bucketSaver) unsaved() *coldGroup {
	c := s.store.get(replica.MetadataGroup)
	if s.store.roots == nil || c == nil || c.g.Engine.Term() == 0 {
		return nil
	}
	var changed uint64
	c.g.View(func(m *stream.Machine) { _, changed = m.Metadata(namespace.ChangedKey) })
	if changed <= c.cutMetadata.Load() {
		return nil
	}
	return c
}

// run requests the checkpoints until ctx ends.
func (s *bucketSaver) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.kick:
		}
		if c := s.unsaved(); c != nil {
			ledGroup{c}.RequestCheckpoint()
			_ = backoff.Sleep(ctx, bucketSavePause)
		}
	}
}
