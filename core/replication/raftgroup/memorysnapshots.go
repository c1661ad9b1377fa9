package raftgroup

import (
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// memorySnapshots is an in-memory raft.SnapshotStore that keeps the newest complete snapshot.
// raft.InmemSnapshotStore alone replaces its snapshot in Create, so a transfer that breaks off
// would leave a partial snapshot that the log does not continue.
type memorySnapshots struct {
	mu     sync.Mutex
	newest *raft.InmemSnapshotStore // has at most one snapshot, which is complete
	index  uint64                   // index of that snapshot
}

func newMemorySnapshots() *memorySnapshots {
	return &memorySnapshots{newest: raft.NewInmemSnapshotStore()}
}

// Create implements raft.SnapshotStore.
func (s *memorySnapshots) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	staged := raft.NewInmemSnapshotStore()
	sink, err := staged.Create(version, index, term, members, membersIndex, t)
	if err != nil {
		return nil, err
	}
	return &stagedSink{SnapshotSink: sink, publish: func() { s.publish(staged, index) }}, nil
}

func (s *memorySnapshots) publish(staged *raft.InmemSnapshotStore, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index >= s.index {
		s.newest, s.index = staged, index
	}
}

func (s *memorySnapshots) published() *raft.InmemSnapshotStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// List implements raft.SnapshotStore.
func (s *memorySnapshots) List() ([]*raft.SnapshotMeta, error) { return s.published().List() }

// Open implements raft.SnapshotStore.
func (s *memorySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.published().Open(id)
}

// stagedSink publishes its snapshot if Close is called before Cancel.
type stagedSink struct {
	raft.SnapshotSink
	publish func()
	ended   sync.Once
}

// Close implements raft.SnapshotSink.
func (s *stagedSink) Close() error {
	s.ended.Do(s.publish)
	return nil
}

// Cancel implements raft.SnapshotSink.
func (s *stagedSink) Cancel() error {
	s.ended.Do(func() {})
	return nil
}
