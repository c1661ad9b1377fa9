package raftgroup

import (
	"context"
	"errors"
	"fmt"
)

// DiscardLog takes a snapshot and deletes the entries before an applied index, which Compact may keep for slow followers. The
// entry at the index stays, so the log does not become empty.
func (e *Engine) DiscardLog(ctx context.Context, index uint64) error {
	if err := e.Compact(ctx); err != nil {
		return err
	}
	newest, err := e.options.Snapshots.List()
	if err != nil {
		return err
	}
	if len(newest) == 0 || newest[0].ID == firstID || newest[0].Index < index {
		return errors.New("the newest snapshot does not reach the entries to discard")
	}
	// This bypasses tailLog, which would take the call for a part of a snapshot's installation. Committed entries that a durable
	// snapshot covers may be deleted at any time.
	if err := e.options.Logs.DeleteRange(0, max(index, 1)-1); err != nil {
		return fmt.Errorf("discard the log before %d: %w", index, err)
	}
	return nil
}
