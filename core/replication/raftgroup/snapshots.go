package raftgroup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftnode"
	"ursula/core/storage/raftsnap"
)

// Snapshots adapts a raftsnap.Store to raft.SnapshotStore. It stores Raft's snapshot metadata as
// JSON in the store's opaque metadata.
type Snapshots struct {
	store *raftsnap.Store
	// described is the metadata of the snapshot that was written or listed last. With it, a header
	// that gets damaged hinders neither the log nor the snapshot that would replace the file.
	described atomic.Pointer[raft.SnapshotMeta]
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// NewSnapshots returns the adapter over store.
func NewSnapshots(store *raftsnap.Store) *Snapshots { return &Snapshots{store: store} }

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version: version, Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	encoded, err := json.Marshal(meta)
	if err != nil {
		return nil, fmt.Errorf("describe snapshot: %w", err)
	}
	w, err := s.store.Create(index, encoded)
	if err != nil {
		return nil, err
	}
	meta.ID = w.ID()
	return &sink{Writer: w, snapshots: s, meta: meta}, nil
}

// List implements raft.SnapshotStore. It lists only the newest snapshot. If it listed more and the
// newest were damaged, Raft would restore an older one, although the log entries that follow the
// older one have been deleted.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	for missing := ""; ; {
		ids, err := s.store.List()
		if err != nil || len(ids) == 0 {
			return nil, err
		}
		if meta := s.described.Load(); meta != nil && meta.ID == ids[0] {
			return []*raft.SnapshotMeta{meta}, nil
		}
		meta, content, err := s.Open(ids[0])
		if errors.Is(err, fs.ErrNotExist) && ids[0] != missing {
			missing = ids[0]
			continue // a newer snapshot may have just replaced it
		}
		if err != nil {
			return nil, err
		}
		s.described.Store(meta)
		return []*raft.SnapshotMeta{meta}, content.Close()
	}
}

// Open implements raft.SnapshotStore.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	encoded, size, content, err := s.store.Open(id)
	if err != nil {
		return nil, nil, err
	}
	meta := &raft.SnapshotMeta{}
	if err := json.Unmarshal(encoded, meta); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("snapshot %s: description: %w", id, err), content.Close())
	}
	meta.ID, meta.Size = id, size
	return meta, content, nil
}

// sink is a snapshot that Raft writes.
type sink struct {
	*raftsnap.Writer
	snapshots *Snapshots
	meta      raft.SnapshotMeta
}

// Write implements raft.SnapshotSink.
func (s *sink) Write(b []byte) (int, error) {
	n, err := s.Writer.Write(b)
	s.meta.Size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink.
func (s *sink) Close() error {
	err := s.Commit()
	if raftnode.IsStored(err) {
		s.snapshots.described.Store(new(s.meta))
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *sink) Cancel() error { return s.Abort() }
