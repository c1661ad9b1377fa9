package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime"

	"golang.org/x/sync/errgroup"

	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/stream"
)

// Seed creates the data directory of a standalone node from the states of its groups, by number.
// Options.Groups is the number that the store began with. The first leader of each group has a
// later term than the given one. No node can open the directory before seed.Finish. claimed
// is called once the directory may get other files, and may still change the groups.
func Seed(ctx context.Context, o Options, seed *datadir.Seed, groups []*stream.Machine, term uint64, claimed func() error) (err error) {
	o.Engine, o.CheckpointEvery = RaftWAL, 0
	ctx, cancel := o.untilFatal(ctx)
	defer cancel()
	open := o.Objects
	o.Objects = func() (Objects, error) {
		objects, err := open()
		return disabledStore{objects}, err
	}
	o.Directory, err = claimStandalone(&o, seed)
	if err != nil {
		return err
	}
	err = claimed()
	if err == nil && o.Drill {
		err = o.Directory.RecordDrill()
	}
	if err != nil {
		return errors.Join(err, o.Directory.Close())
	}
	// Whether streams expire or are trimmed is up to the node that opens the directory.
	o.Drill = true
	n, err := Open(ctx, o)
	if err != nil {
		return err
	}
	if err := n.install(ctx, groups); err != nil {
		return errors.Join(err, n.Close())
	}
	if err := errors.Join(n.Close(), context.Cause(ctx)); err != nil {
		return err
	}
	return setTerms(&n.options, len(groups), term)
}

// install replaces the states of the groups, on all cores. Some may be children of splits.
func (n *Node) install(ctx context.Context, groups []*stream.Machine) error {
	for g := range groups {
		if err := n.host.Open(uint32(g)); err != nil {
			return fmt.Errorf("group %d: %w", g, err)
		}
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(runtime.GOMAXPROCS(0))
	for g, m := range groups {
		all.Go(func() error {
			if err := n.groups.Get(uint32(g)).Raft.Install(ctx, m, n.indexer.tables.Copy); err != nil {
				return fmt.Errorf("group %d: %w", g, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// setTerms sets the current term of the groups of a closed node.
func setTerms(o *Options, groups int, term uint64) error {
	logs, err := raftlog.Open(journal.Options{
		FS:           o.FS,
		Dir:          datadir.JournalPath(o.Dir),
		Shards:       o.Shards,
		SegmentBytes: o.SegmentBytes,
		OnFatal:      o.OnFatal,
	})
	if err != nil {
		return err
	}
	for i := range groups {
		if err := raftnode.SetTerm(logs.Log(uint32(i)), term); err != nil {
			return errors.Join(fmt.Errorf("group %d: set term: %w", i, err), logs.Close())
		}
	}
	return logs.Close()
}

// disabledStore refuses all access to an object store. A node that is being seeded does not know
// yet which objects its groups need, and must delete none.
type disabledStore struct{ Objects }

var errStoreDisabled = fmt.Errorf("%w: the data directory is being made", objstore.ErrUnavailable)

// Put implements objstore.Store.
func (disabledStore) Put(context.Context, string, ...[]byte) error { return errStoreDisabled }

// Get implements objstore.Store.
func (disabledStore) Get(context.Context, string, []byte, int64) (int, error) {
	return 0, errStoreDisabled
}

// Stat implements objstore.Store.
func (disabledStore) Stat(context.Context, string) (objstore.Object, error) {
	return objstore.Object{}, errStoreDisabled
}

// Delete implements objstore.Store.
func (disabledStore) Delete(context.Context, string) error { return errStoreDisabled }

// List implements objstore.Store.
func (disabledStore) List(context.Context, string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, errStoreDisabled) }
}
