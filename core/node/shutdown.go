package node

import (
	"cmp"
	"context"
	"errors"
)

// Close stops the background work and the groups. Proposals in progress get their result or an
// error first. A second call does nothing.
func (n *Node) Close() (err error) {
	n.closing.Do(func() { err = n.close(func() {}) })
	return err
}

// ErrNoFinalCheckpoint says that a node has stopped, and that only its data directory is known to
// have all acknowledged writes.
var ErrNoFinalCheckpoint = errors.New("the object store lacks the latest changes; keep this data directory")

// Shutdown is Close with a final checkpoint of each group that this node was the last to lead, even
// if the group has lost its quorum. It gives the checkpoints up when ctx ends. If nothing else has
// failed, the error then wraps ErrNoFinalCheckpoint.
func (n *Node) Shutdown(ctx context.Context) (err error) {
	n.closing.Do(func() {
		n.stopWorkers()
		if n.store.checkpoints() {
			splitHost{n.host}.electChildren(ctx)
		}
		var checkpointErr error
		err = n.close(func() {
			checkpointErr = n.store.finish(ctx)
			if n.Durable() && n.options.Cluster == nil {
				_ = n.indexer.save(ctx) // the log has everything
			}
		})
		err = cmp.Or(err, checkpointErr)
	})
	return err
}

func (n *Node) stopWorkers() {
	n.options.Pacer.Hurry() // never undone
	if n.stop != nil {
		n.stop()
		for _, engine := range n.host.Replicas() {
			engine.StopRepairs()
		}
		n.workers.Wait()
	}
}

// close closes whatever was opened, and calls checkpoint when the states no longer change. On a
// member they change until its groups are closed. A standalone node calls it before that, while it
// can still take snapshots.
func (n *Node) close(checkpoint func()) (err error) {
	n.stopWorkers()
	if n.options.Cluster == nil {
		checkpoint()
	}
	if n.host != nil {
		err = n.host.close()
	}
	if n.options.Cluster != nil {
		checkpoint()
	}
	if n.journal != nil && n.journal.logs != nil {
		err = errors.Join(err, n.journal.logs.Close())
	}
	if n.indexer != nil && n.indexer.tables != nil {
		n.indexer.tables.Close()
	}
	if n.store != nil && n.store.objects != nil {
		n.store.objects.Close()
	}
	n.options.FreeRemoved()
	if n.directory != nil {
		err = errors.Join(err, n.directory.Close())
	}
	return err
}
