package raftnode

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/replication/group"
)

// tailLog wraps the log store to keep Raft safe when Raft is wrong about where its log ends. Raft
// caches the index of its last entry, and does not update that cache when it deletes entries. The
// cached index stays wrong in two cases:
//   - Raft deleted conflicting entries from the end of the log, and then failed to store the
//     leader's entries in their place.
//   - Raft installed a snapshot, and deleted a conflicting log that ended at or after the
//     snapshot's index.
//
// In both cases, tailLog records the index after the real end of the log as the truncation point
// (truncatedAt). Until corrector.correct has fixed the cached index, tailLog hides all entries from
// that point on, even if some are stored. It also accepts only a write that starts exactly at that
// point. See core/replication/group/DESIGN.md for why this is safe.
type tailLog struct {
	raft.LogStore
	snapshots raft.SnapshotStore
	correct   func() // starts the correction of Raft's cache; does not block

	mu          sync.Mutex
	base        raft.Log // last entry of the snapshot after which the log starts
	truncatedAt uint64   // the truncation point; see truncationIndex
	replacing   bool     // the next DeleteRange is for the log that an installed snapshot replaces
	obsolete    bool     // a snapshot has replaced the log, but deleting the old entries failed
	correcting  bool     // the correction goroutine is running, or must not start before Raft has
	closed      bool     // no correction goroutine may start any more
}

// IsMonotonic implements raft.MonotonicLogStore. The log cannot have gaps, so Raft must delete all
// of it when it installs a snapshot.
func (l *tailLog) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (l *tailLog) FirstIndex() (uint64, error) {
	first, err := l.LogStore.FirstIndex()
	if err != nil || !l.visible(first) {
		return 0, err
	}
	return first, nil
}

// LastIndex implements raft.LogStore.
func (l *tailLog) LastIndex() (uint64, error) {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return 0, err
	}
	last, err := l.LogStore.LastIndex()
	if err == nil && !l.visible(last) {
		last = l.truncationIndex() - 1
	}
	return last, err
}

// GetLog implements raft.LogStore. It can also return the entry just before the log, which is the
// last entry of the snapshot. That entry is usually a placeholder with only an index and a term
// (see snapshotEntry).
//
// A follower needs that entry when a leader sends the entries that directly follow the snapshot.
// The request names it as the previous entry, and Raft compares the entry's term in the request
// with its locally stored term. Raft takes the stored term from the snapshot only while the log has
// no later entry, and otherwise calls GetLog. If GetLog failed then, Raft would reject the request
// on every retry.
func (l *tailLog) GetLog(index uint64, entry *raft.Log) error {
	err := raft.ErrLogNotFound
	if l.visible(index) {
		err = l.LogStore.GetLog(index, entry)
	}
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if index == 0 || index != l.base.Index {
		return err
	}
	*entry = l.base
	return nil
}

// visible reports whether a stored entry at index counts as part of the log.
func (l *tailLog) visible(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.obsolete && (l.truncatedAt == 0 || index < l.truncatedAt)
}

// truncationIndex returns 0 while the last index that Raft has cached is correct. Otherwise it
// returns the truncation point: the index of the log's real last entry, plus one (see tailLog).
func (l *tailLog) truncationIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.truncatedAt
}

// DeleteRange implements raft.LogStore. It adds two things to the deletion:
//   - After deleting the end of the log, it records the index that follows the new end in
//     l.truncatedAt. The last index that Raft has cached is wrong at that moment (see tailLog).
//   - When a snapshot replaces the whole log, the deletion may fail on a full disk. DeleteRange
//     then hides the old entries, as if they had been deleted.
func (l *tailLog) DeleteRange(from, to uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	l.mu.Lock()
	replacing := l.replacing
	l.replacing = false
	l.mu.Unlock()
	first, err := l.LogStore.FirstIndex()
	if err != nil {
		return err
	}
	upTo, err := l.deleteLimit(first, from, to, replacing)
	if err != nil {
		return err
	}
	if upTo < last {
		return l.LogStore.DeleteRange(from, to)
	}
	// Nothing is read after the deletion. If that read failed, Raft would keep the deleted entries
	// and their configuration in memory.
	end := from - 1
	if keepsEntries := 0 < first && first < from; !keepsEntries && !replacing {
		newest, err := l.snapshots.List()
		if err != nil {
			return fmt.Errorf("read snapshots: %w", err)
		}
		end = 0
		if len(newest) > 0 {
			end = newest[0].Index
		}
	}
	err = l.LogStore.DeleteRange(from, upTo)
	if replacing { // replace has set the truncation point
		l.mu.Lock()
		defer l.mu.Unlock()
		l.obsolete = err != nil
		return err
	}
	if err == nil && end < to {
		invariants.Mark("raftgroup: the end of a log is truncated")
		l.mu.Lock()
		defer l.mu.Unlock()
		l.truncatedAt = end + 1
	}
	return err
}

// deleteLimit returns the last index that DeleteRange must delete when Raft asks for the range
// [from, to]. The result depends on what Raft is doing:
//   - Raft deletes the end of the log, or a whole log that a snapshot replaces. The range is
//     extended to the last stored entry, because a failed write may have left entries that Raft
//     does not know of.
//   - Raft deletes the start of the log to compact it. The range is never extended, even if it
//     covers all entries that Raft knows. Compaction runs concurrently with appends, so an entry
//     after the range may be new and valid. No compaction runs while a snapshot replaces the log
//     (see snapshotOrder).
func (l *tailLog) deleteLimit(first, from, to uint64, replacing bool) (uint64, error) {
	if from <= first && !replacing {
		return to, nil
	}
	stored, err := l.LogStore.LastIndex()
	return max(to, stored), err
}

// StoreLogs implements raft.LogStore.
func (l *tailLog) StoreLogs(entries []*raft.Log) error {
	if entries[0].Index == sentinelIndex {
		return l.applyCorrection(entries[len(entries)-1])
	}
	err := l.prepareAppend(entries[0].Index)
	if err == nil {
		err = l.LogStore.StoreLogs(entries)
	}
	l.mu.Lock()
	if err == nil {
		l.truncatedAt, l.obsolete = 0, false
	}
	l.mu.Unlock()
	l.correctIfTruncated()
	return err
}

// correctIfTruncated starts a correction if Raft's cached last index is wrong.
func (l *tailLog) correctIfTruncated() {
	if l.truncationIndex() > 0 {
		l.correct()
	}
}

// StoreLog implements raft.LogStore.
func (l *tailLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// prepareAppend checks that an entry at index would continue the log without a gap, and returns an
// error otherwise.
//
// It also finishes a deletion that failed earlier. When a snapshot replaces the log, deleting the
// old entries can fail on a full disk. prepareAppend then deletes them before the first new entry
// is stored.
func (l *tailLog) prepareAppend(index uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	truncatedAt := l.truncationIndex()
	if last > 0 && index <= last+1 && (truncatedAt == 0 || index == truncatedAt) {
		return nil
	}
	_, replaced, err := lastEntry(l.LogStore, l.snapshots)
	if err != nil {
		return err
	}
	end, err := l.end()
	if err != nil {
		return err
	}
	if begins := replaced || last == 0; !begins || index != end.Index+1 || truncatedAt > 0 && index != truncatedAt {
		return fmt.Errorf("entry %d does not continue the log, which ends at %d", index, last)
	}
	if replaced {
		return Clear(l.LogStore)
	}
	return nil
}

// replace records that a snapshot from the leader replaces the whole log. The argument is the
// snapshot's last entry. Raft restores the snapshot, and then deletes the log unless it is empty.
//
// Raft caches the log's last index, and does not reset it when it deletes the log. If the old log
// reached the snapshot's index, Raft would keep treating that cached index as the end of the log.
// In that case, replace starts a correction of the cached index (see corrector.correct).
func (l *tailLog) replace(last raft.Log) error {
	end, err := l.LastIndex()
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.base = last
	if l.truncatedAt > 0 || end >= last.Index {
		l.truncatedAt = last.Index + 1
	}
	l.mu.Unlock()
	end, err = l.LastIndex() // as Raft will find it
	l.mu.Lock()
	l.replacing = end > 0
	truncatedAt := l.truncatedAt
	l.mu.Unlock()
	if truncatedAt > 0 {
		l.correct()
	}
	return err
}

var (
	errInboxFull       = errors.New("no room for a message")
	errStaleCorrection = errors.New("the log does not end there any more")
)

// corrector makes Raft's memory agree with the log again.
type corrector struct{ node *Node }

// correct starts a goroutine that corrects the last index and term that Raft has cached. It does so
// by handing the local Raft an injected AppendEntries request with the real end of the log (see
// applyCorrection).
//
// The goroutine retries until Raft accepts the correction, or a successful append makes it
// unnecessary. A correction writes nothing, so it also works on a full disk.
func (c *corrector) correct() {
	if c.node.injector.transport != nil {
		c.node.tail.startCorrection(func() { c.node.done.Go(c.keepCorrecting) })
	}
}

func (c *corrector) keepCorrecting() {
	for pause := initialRetryDelay; !c.node.tail.correctionDone(); {
		err := c.correctOnce()
		// A candidate refuses a configuration until its campaign ends.
		if err == nil && c.node.tail.correctionDone() {
			return
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, c.node.options.Timers.Commit)
		case <-c.node.leadership.closed:
			return
		}
	}
}

// correctOnce makes one attempt to correct the last index that Raft has cached (see
// rpcInjector.logEnd), and waits for Raft's response. A nil error does not mean success: Raft
// ignores the request if Raft's term has changed meanwhile. The caller must check with
// correctionDone.
func (c *corrector) correctOnce() error {
	end, err := c.node.tail.end()
	if err != nil {
		return err
	}
	buggify.Delay("raftgroup: between reading the end of the log and correcting Raft")
	answer := make(chan raft.RPCResponse, 1)
	if !c.node.injector.logEnd(c.node.raft, end, answer) {
		return errInboxFull
	}
	select {
	case <-answer:
		return nil
	case <-c.node.leadership.closed:
		return group.ErrShutdown
	}
}

// startCorrection calls start, which must start the goroutine of the corrector, unless that is
// running or the log is closed.
func (l *tailLog) startCorrection(start func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.correcting && !l.closed {
		l.correcting = true
		start()
	}
}

// open allows corrections of Raft's cached last index (see corrector.correct). Call it once Raft
// has started, because a correction is a request to Raft. If the cached index became wrong during
// the start, open starts the correction.
func (l *tailLog) open() {
	l.mu.Lock()
	l.correcting = false
	l.mu.Unlock()
	l.correctIfTruncated()
}

// close prevents further corrections. It neither stops one that is running, nor closes the
// underlying store.
func (l *tailLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
}

// correctionDone reports whether the last log index that Raft has cached is correct again. Only the
// goroutine of the corrector may call it, and must exit if the result is true: the next correction
// starts a new one.
func (l *tailLog) correctionDone() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.correcting = l.truncatedAt > 0
	return !l.correcting
}

// end returns the last visible entry of the log, or the last entry of the newest snapshot if no
// entry follows it.
func (l *tailLog) end() (raft.Log, error) {
	end, _, err := lastEntry(l, l.snapshots)
	return end, err
}

// applyCorrection takes the place of a write for the entries of rpcInjector.logEnd. It runs on
// Raft's main loop, so no write is concurrent.
//
// If applyCorrection returns nil, Raft caches "end" as the last entry of the log. So it returns an
// error unless that entry is still the last one. On success, it clears the truncation point.
//
// A failed write may have left entries from the truncation point on. tailLog now stops hiding them.
// That is harmless: they are beyond Raft's corrected last index, so Raft ignores them, and later
// overwrites them.
func (l *tailLog) applyCorrection(end *raft.Log) error {
	now, err := l.end()
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.truncatedAt != end.Index+1 || now.Index != end.Index || now.Term != end.Term {
		return errStaleCorrection
	}
	l.truncatedAt = 0
	return nil
}

// correctFrom records that what Raft has cached is wrong from index on, where the log ends, and
// starts a correction.
func (l *tailLog) correctFrom(index uint64) {
	l.mu.Lock()
	l.truncatedAt = index
	l.mu.Unlock()
	l.correct()
}
