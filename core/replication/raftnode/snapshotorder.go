package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"ursula/core/base/iolock"
)

// snapshotOrder keeps a replica's own snapshots apart from those that it installs.
//
// Raft takes a snapshot on one goroutine and installs one on another, without coordinating them.
// After storing either, it records that snapshot as its last one and deletes entries. An own
// snapshot that ended during or after an installation would lower Raft's last index, and its
// compaction would be taken for the deletion of the replaced log (see tailLog.deleteLimit). Two
// rules prevent that:
//   - A received snapshot is not stored between the storing of an own one and the end of its
//     compaction.
//   - An own snapshot is discarded if a later one is stored. One that is not discarded has the
//     installed state. Raft consults its main loop after freezing the state, so the installation,
//     which runs on that loop, has then ended.
type snapshotOrder struct {
	taking  iolock.Mutex  // held by take
	storing iolock.Mutex  // held by storeReceived, and from storeOwn until take returns
	newest  atomic.Uint64 // index of the newest stored snapshot; changed under storing
	stored  atomic.Uint64 // counts the stored snapshots, of which several may have the same index

	// What storeOwn did during the current call of take.
	locked, overtaken bool
}

var errOvertaken = errors.New("a later snapshot was installed meanwhile")

// take has Raft take a snapshot and compact its log. Nothing else may call raft.Raft.Snapshot. take
// also succeeds if a later snapshot was installed meanwhile.
func (o *snapshotOrder) take(r *raft.Raft) error {
	o.taking.Lock()
	defer o.taking.Unlock()
	o.locked, o.overtaken = false, false
	err := r.Snapshot().Error()
	if o.locked {
		o.storing.Unlock()
	}
	if o.overtaken { // Raft does not wrap the error
		return nil
	}
	// Raft does not wrap ENOSPC either, which callers look for.
	if before, after, full := strings.Cut(fmt.Sprint(err), syscall.ENOSPC.Error()); full {
		return fmt.Errorf("%s%w%s", before, syscall.ENOSPC, after)
	}
	return err
}

// storeOwn calls store for the snapshot that take has asked for, or returns errOvertaken.
func (o *snapshotOrder) storeOwn(index uint64, store func() error) error {
	o.storing.Lock()
	o.locked = true
	o.overtaken = index < o.newest.Load()
	if o.overtaken {
		return errOvertaken
	}
	return o.record(index, store())
}

// storeReceived calls store for a snapshot that Raft is about to install.
func (o *snapshotOrder) storeReceived(index uint64, store func() error) error {
	o.storing.Lock()
	defer o.storing.Unlock()
	return o.record(index, store())
}

func (o *snapshotOrder) record(index uint64, err error) error {
	if IsStored(err) {
		o.newest.Store(index)
		o.stored.Add(1)
	}
	return err
}

// compactMemoryLog takes a snapshot whenever an in-memory log exceeds its size limit, until the
// node closes.
func (n *Node) compactMemoryLog() {
	for {
		select {
		case <-n.options.LogFull:
		case <-n.leadership.closed:
			return
		}
		if err := n.snapshotOrder.take(n.raft); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			n.options.Logger.Warn("cannot shorten the log in memory", "group", n.options.Group, "error", err)
		}
	}
}
