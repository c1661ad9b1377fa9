package node

import (
	"fmt"
	"path"

	"ursula/core/cold"
	"ursula/core/objstore"
	"ursula/core/storage/journal"
	"ursula/core/storage/journal/shard"
	"ursula/core/storage/raftlog"
)

func (n *Node) openStores() (err error) {
	o := &n.options
	if n.budget, err = cold.NewBudget(o.Watermarks); err != nil {
		return err
	}
	objects, err := o.Objects()
	if err != nil {
		return fmt.Errorf("open cold store: %w", err)
	}
	n.objects = objects
	n.reader = cold.NewReader(n.objects, 0)
	n.flusher = cold.NewFlusher(cold.Options{
		Bucket: n.objects, Reader: n.reader, Budget: n.budget, Logger: o.Logger, Manifest: n.manifest(objects),
		Compact: &cold.Compaction{Interval: o.CheckpointEvery, Shared: o.Cluster != nil}, Trace: n.traceFlush,
	})
	if o.Engine != RaftWAL {
		return nil
	}
	for range o.Shards {
		n.compactors = append(n.compactors, shard.NewCompactor(o.JournalBytes, o.Logger))
	}
	n.logs, err = raftlog.Open(journal.Options{
		FS: o.FS, Dir: path.Join(o.Dir, journalDir), Shards: o.Shards,
		SegmentBytes: o.SegmentBytes, KeepFree: n.largestSnapshot,
		OnFatal: o.OnFatal, OnSync: o.OnSync, OnSegment: n.compactJournal,
	})
	return err
}

// manifest returns how checkpoints are made, or nil where there are none.
func (n *Node) manifest(objects Objects) *cold.Manifest {
	roots, shared := objects.(objstore.Conditional)
	if n.options.CheckpointEvery == 0 || !shared {
		return nil
	}
	n.roots, n.guard = roots, newStoreGuard(n)
	return &cold.Manifest{
		Interval: n.options.CheckpointEvery, Grace: n.options.CheckpointGrace, Outdated: n.guard.stop,
	}
}

// compactJournal has the compactors check whether the journal needs shortening.
func (n *Node) compactJournal() {
	for _, c := range n.compactors {
		c.Kick()
	}
}
