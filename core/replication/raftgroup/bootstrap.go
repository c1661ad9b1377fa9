package raftgroup

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// bootstrap writes the first entry of a group that has none: who its voters are. A crash
// may leave a part of that; the next start then does all of it again.
func (e *Engine) bootstrap(config *raft.Config) error {
	o := &e.options
	if len(o.Bootstrap) == 0 {
		return nil
	}
	stable := unvoted{o.Stable}
	existing, err := raft.HasExistingState(o.Logs, stable, o.Snapshots)
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	if existing {
		return nil
	}
	var first raft.Configuration
	for _, id := range o.Bootstrap {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	if err := raft.BootstrapCluster(config, o.Logs, stable, o.Snapshots, o.Transport, first); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// unvoted is a stable store that does not take the bootstrap's own term for a sign of a
// group. Raft stores term 1 first and the entry second, and would take a group that has
// only the first for one that exists, without voters for ever. No vote is lost: the first
// election is for term 2.
type unvoted struct{ raft.StableStore }

const bootstrapTerm = 1

// GetUint64 implements raft.StableStore.
func (s unvoted) GetUint64(key []byte) (uint64, error) {
	value, err := s.StableStore.GetUint64(key)
	if value == bootstrapTerm {
		value = 0
	}
	return value, err
}
