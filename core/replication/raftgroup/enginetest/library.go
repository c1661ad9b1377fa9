package enginetest

import (
	"context"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup"
)

// library returns the node's Raft, for tests that need what the node's API rules out.
func library(e *raftgroup.Engine) *raft.Raft {
	return (*raft.Raft)(reflect.ValueOf(e.Node).Elem().FieldByName("raft").UnsafePointer())
}

// AddVoter makes a member a voter in one entry, without the agreement that Promote asks for.
// View.Settled ignores the change.
func AddVoter(ctx context.Context, e *raftgroup.Engine, id string) error {
	done := make(chan error, 1)
	go func() { done <- library(e).AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, 0).Error() }()
	// Raft may discard the new voter's acknowledgement (see Promote). A further entry gets another.
	defer time.AfterFunc(100*time.Millisecond, func() { library(e).Barrier(0) }).Stop()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
