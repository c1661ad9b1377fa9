package raftseam

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
)

// The wrappers of this file fail the calls of the stores, below everything that the engine puts
// around them. A write fails as on a full disk, and a read by an I/O error. What the stores answer
// from memory never fails. The simulated disk causes the other failures of snapshots.

type outliner interface {
	Outline(uint64) (uint64, int, bool)
}
type atomicStore interface{ SetAll(map[string][]byte) error }

// FailingStores replaces the stores by wrappers, if they are durable.
func (s Seam) FailingStores(logs *raft.LogStore, stable *raft.StableStore, snapshots *raft.SnapshotStore) {
	outlines, outlined := (*logs).(outliner)
	together, atomic := (*stable).(atomicStore)
	if outlined && atomic {
		*logs, *stable, *snapshots = failingLog{*logs, outlines, s}, failingStable{*stable, together, s}, failingSnapshots{*snapshots, s}
	}
}

func (s Seam) write(name string, write func() error) error {
	return s.call(name, buggify.Refused, syscall.ENOSPC, write)
}

type failingLog struct {
	raft.LogStore
	outliner
	seam Seam
}

// GetLog implements raft.LogStore.
func (l failingLog) GetLog(index uint64, entry *raft.Log) error {
	if err := l.LogStore.GetLog(index, entry); err != nil { // a miss reads nothing
		return err
	}
	if fault, _ := l.seam.Before(buggify.Call{Name: "log: read", Group: l.seam.group, Possible: buggify.Broken}); fault != 0 {
		*entry = raft.Log{}
		return injected(syscall.EIO)
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (l failingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l failingLog) StoreLogs(entries []*raft.Log) error {
	return l.seam.write("log: store "+rarestType(entries), func() error { return l.LogStore.StoreLogs(entries) })
}

// DeleteRange implements raft.LogStore.
func (l failingLog) DeleteRange(from, to uint64) error {
	return l.seam.write("log: delete", func() error { return l.LogStore.DeleteRange(from, to) })
}

type failingStable struct {
	raft.StableStore
	together atomicStore
	seam     Seam
}

// Set implements raft.StableStore.
func (s failingStable) Set(key, value []byte) error {
	return s.seam.write("stable: set "+string(key), func() error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore.
func (s failingStable) SetUint64(key []byte, value uint64) error {
	return s.seam.write("stable: set "+string(key), func() error { return s.StableStore.SetUint64(key, value) })
}

// SetAll implements atomicStore.
func (s failingStable) SetAll(values map[string][]byte) error {
	return s.seam.write("stable: set several", func() error { return s.together.SetAll(values) })
}

type failingSnapshots struct {
	raft.SnapshotStore
	seam Seam
}

// Create implements raft.SnapshotStore.
func (s failingSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := s.seam.write("snapshots: create", func() (err error) {
		sink, err = s.SnapshotStore.Create(version, index, term, c, at, t)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &failingSink{SnapshotSink: sink, seam: s.seam}, nil
}

type failingSink struct {
	raft.SnapshotSink
	seam Seam
}

// Write implements raft.SnapshotSink.
func (s *failingSink) Write(p []byte) (n int, err error) {
	err = s.seam.write("snapshots: write", func() (err error) {
		n, err = s.SnapshotSink.Write(p)
		return err
	})
	return n, err
}

// Close implements raft.SnapshotSink.
func (s *failingSink) Close() error {
	err := s.seam.write("snapshots: commit", s.SnapshotSink.Close)
	if errors.Is(err, buggify.ErrInjected) && errors.Is(err, syscall.ENOSPC) {
		_ = s.Cancel() // a failed commit leaves no file
	}
	return err
}

func injected(cause error) error { return fmt.Errorf("%w: %w", buggify.ErrInjected, cause) }

// rarestType names entries by their type, so that a change of the members is a kind of call of its
// own.
func rarestType(entries []*raft.Log) string {
	rarest := raft.LogCommand
	for _, e := range entries {
		rarest = max(rarest, e.Type)
	}
	return rarest.String()
}
