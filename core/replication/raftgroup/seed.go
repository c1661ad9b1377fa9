package raftgroup

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"ursula/core/stream"
)

// Install replaces the state of a new group of which this node is the only member.
func (e *Engine) Install(ctx context.Context, m *stream.Machine) error {
	if err := e.Confirm(ctx); err != nil {
		return err
	}
	content := bytes.NewBuffer(binary.LittleEndian.AppendUint64(nil, e.Applied()))
	if _, err := m.Freeze().WriteTo(content); err != nil {
		return fmt.Errorf("encode state: %w", err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(content.Len())}
	if err := e.raft.Restore(meta, content, 0); err != nil {
		return fmt.Errorf("install state: %w", err)
	}
	return nil
}

// SetTerm has a group that is not open know of a term, so that its next leader's is later.
func SetTerm(stable raft.StableStore, term uint64) error {
	return stable.SetUint64([]byte(termKey), term)
}
