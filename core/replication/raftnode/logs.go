package raftnode

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group"
)

// guardedLog is the log store that Raft uses. It keeps the replica from acting on what it has not
// stored:
//   - The term. voteStore hides a failed write of it from Raft. A crash would then lose the term,
//     which is safe only if the replica has neither appended nor truncated entries in it.
//   - The configuration. Raft.appendConfigurationEntry steps down after a failed write, but still
//     adopts the configuration. The next entry at that index would commit a configuration that no
//     log has, and the node would count other majorities than its peers. So the corrector passes
//     the stored configuration to Raft, and no entry is stored until then.
//   - The release position of an empty replica (see GetLog).
type guardedLog struct{ aheadLog }

var _ raft.MonotonicLogStore = (*guardedLog)(nil) // Raft asks only the outermost store

// StoreLog implements raft.LogStore.
func (l *guardedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *guardedLog) StoreLogs(entries []*raft.Log) error {
	n, first := l.node, entries[0]
	// Raft may have truncated the log for these entries, and they may be refused before tailLog
	// sees them.
	defer n.tail.correctIfTruncated()
	if slices.ContainsFunc(entries, func(entry *raft.Log) bool { return entry.Type == raft.LogConfiguration }) {
		if err := n.configuration.mayChangeVoters(); err != nil {
			return err
		}
	}
	if first.Index == sentinelIndex {
		return l.storeCorrection(entries)
	}
	for _, entry := range entries {
		if entry.Type == raft.LogConfiguration && entry.Index > n.configuration.newest.Load() {
			n.configuration.newest.Store(entry.Index)
		}
	}
	err := n.votes.requireStored()
	if err == nil {
		err = l.aheadLog.StoreLogs(entries)
	}
	if err != nil && first.Type == raft.LogConfiguration {
		// A leader stores such an entry by itself.
		<-n.started
		if n.raft.State() == raft.Leader {
			n.configuration.unstored.Store(true)
			n.tail.correctFrom(first.Index)
		}
	}
	return err
}

// DeleteRange implements raft.LogStore. Raft returns to the previous configuration if it truncates
// the newest one. A compaction deletes only applied entries. It is allowed while the term is not
// stored, because it frees the space for the term.
func (l *guardedLog) DeleteRange(from, to uint64) error {
	n := l.node
	<-n.started
	if from <= n.configuration.newest.Load() && to > n.raft.AppliedIndex() {
		if err := n.configuration.mayChangeVoters(); err != nil {
			return err
		}
	}
	if unstored := n.votes.requireTerm(); unstored != nil {
		if newest, err := l.snapshots.List(); len(newest) == 0 || newest[0].Index < to {
			return errors.Join(unstored, err)
		}
	}
	return l.aheadLog.DeleteRange(from, to)
}

// storeCorrection accepts the entries of rpcInjector.logEnd. Raft takes their configuration before
// it does anything else.
func (l *guardedLog) storeCorrection(entries []*raft.Log) error {
	unstored := &l.node.configuration.unstored
	if unstored.Load() != (entries[1].Type == raft.LogConfiguration) {
		return errStaleCorrection
	}
	// Retry the write of the term. A correction writes nothing, and must work even on a full disk.
	_ = l.node.votes.requireStored()
	err := l.aheadLog.StoreLogs(entries)
	if err == nil {
		unstored.Store(false)
	}
	return err
}

// GetLog implements raft.LogStore. It also tells an empty replica where the leader's log ends,
// before any entry arrives. The node may have acknowledged entries on a disk that was replaced, so
// it must vote only for candidates whose log reaches that far.
//
// A leader's first request to a new follower names the leader's last entry as the previous one (see
// nextIndex in Raft.startStopReplication), and Raft.appendEntries looks that up here. The first
// request can be overtaken, so the leader also names its last entry before each request that could
// fill an empty replica (see checkedTransport.prepareFill).
func (l *guardedLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.tailLog.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		l.node.votes.recordLeaderLogEnd(index)
	}
	return err
}

// aheadSender is a transport that can send entries before the leader has stored them.
type aheadSender interface {
	SendAhead(entries []*raft.Log, commit uint64)
}

// aheadLog sends an entry to the followers while the leader writes it. Raft by itself stores first
// and sends afterwards, so an append would wait for two disk writes in sequence. The commit rule is
// unchanged: the leader counts towards the majority only after its own write has returned, and a
// follower only after it has responded.
//
// If the leader fails to store an entry that it has sent, Raft steps down. The entry is then like
// any uncommitted entry of a former leader, and its proposer gets an unknown outcome.
type aheadLog struct {
	*tailLog
	node *Node
	to   aheadSender // may be nil
}

// StoreLogs implements raft.LogStore. It sends the entries ahead only if this node leads and all
// are commands of its term. It records the newest command before the write, so that Position knows
// it once it is committed. The time of a traced entry covers the whole call.
func (l *aheadLog) StoreLogs(entries []*raft.Log) error {
	n := l.node
	var timings *group.Timings
	for i := 0; n.options.Timings != nil && timings == nil && i < len(entries); i++ {
		timings = n.options.Timings(entries[i].Data)
	}
	timings.Reached(group.Storing)
	if l.to != nil {
		if term := n.leadership.term(); term != 0 && allCommands(entries, term) {
			l.to.SendAhead(entries, n.raft.CommitIndex())
		}
	}
	for _, entry := range slices.Backward(entries) {
		if entry.Type == raft.LogCommand {
			n.progress.store(End{entry.Term, entry.Index})
			break
		}
	}
	err := l.tailLog.StoreLogs(entries)
	timings.Reached(group.Stored)
	return err
}

// allCommands reports whether all entries are commands of the given term.
func allCommands(entries []*raft.Log, term uint64) bool {
	return !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand || e.Term != term })
}
