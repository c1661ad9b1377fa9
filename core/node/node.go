package node

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/base/dirty"
	"ursula/core/cold"
	"ursula/core/cold/fence"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/journal"
	"ursula/core/storage/journal/shard"
	"ursula/core/storage/raftlog"
	"ursula/core/store/namespace"
)

// Node is an open data directory and the groups in it. All methods may be
// called concurrently.
type Node struct {
	options   Options
	directory *Directory // nil at an edge
	id        Identity
	slots     slotMap
	timers    raftgroup.Timers // of all groups

	logs    *raftlog.Set // nil unless the engine is RaftWAL
	objects Objects
	roots   objstore.Conditional // where the manifest goes; nil without one
	guard   *fence.Guard         // the same
	cold    Cold
	budget  *cold.Budget
	reader  *cold.Reader
	flusher *cold.Flusher

	loads  []load // by shard
	groups *groupSet

	compactors []*shard.Compactor
	expiry     *expiry
	forks      *forkReconciler
	drives     *drives
	readIndex  *forward.ReadIndex
	notices    *forward.Notices   // the same
	plans      *forward.Plans     // the same
	newLeaders *dirty.Set[uint32] // groups that another node leads than before, or whose state was replaced
	splits     *dirty.Set[uint32] // groups that keep the state of a new one

	settings *bucketSettings
	totals   atomic.Pointer[map[string]namespace.Used] // what buckets with limits have in all groups; nil until there was a count

	fitness  fitness
	arriving atomic.Int64 // bytes admitted that rings do not count yet
	creating atomic.Int64 // creations under way
	stop     context.CancelFunc

	workers sync.WaitGroup
	closing sync.Once
}

// Open opens the data directory, recovers every group in it, and begins the
// background work. It returns once all groups serve. Damage is a typed error
// that names the file and the place.
func Open(ctx context.Context, o Options) (*Node, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	directory, err := claimAlone(&o, false)
	if err != nil {
		return nil, err
	}
	id := directory.Identity()
	n := &Node{
		options: o, directory: directory, id: id,
		loads:   make([]load, o.Shards),
		groups:  newGroupSet(),
		fitness: fitness{room: o.Room},
	}
	if err := n.open(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n *Node) open(ctx context.Context) error {
	known, err := n.directory.Slots()
	if err != nil {
		return err
	}
	n.slots.set(known)
	n.timers = raftgroup.TimersFor(n.id.Groups)
	n.options.Starting("reading the journal")
	if err := n.openObjectStore(); err != nil {
		return err
	}
	if err := n.openJournal(); err != nil {
		return err
	}
	n.expiry, n.forks, n.drives = newExpiry(n), newForkReconciler(n), newDrives()
	n.settings = newBucketSettings(n)
	n.newLeaders, n.splits = dirty.NewSet[uint32](), dirty.NewSet[uint32]()
	if c := n.options.Cluster; c != nil {
		n.readIndex = forward.NewReadIndex(n, c.Calls)
		n.notices = forward.NewNotices(n, c.Calls, n.others)
	}
	if err := n.openGroups(ctx); err != nil {
		return err
	}
	if err := n.syncDirs(); err != nil {
		return err
	}
	if err := n.directory.begin(); err != nil {
		return err
	}
	if n.options.Cluster == nil {
		if err := n.Ready(ctx); err != nil {
			return err
		}
	}
	n.startWorkers()
	return nil
}

func (n *Node) openJournal() (err error) {
	o := &n.options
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

// compactJournal has the compactors check whether the journal needs shortening.
func (n *Node) compactJournal() {
	for _, c := range n.compactors {
		c.Kick()
	}
}

// Ready returns once every group that this node serves from its own replica has a leader that answers. A node that comes
// back after others got its groups drops its replicas meanwhile.
func (n *Node) Ready(ctx context.Context) error {
	for _, g := range n.replicas() {
		if !g.serves() {
			continue
		}
		n.options.Starting(g.awaited())
		if err := g.engine.Confirm(ctx); err != nil && n.at(g.id) == g {
			return fmt.Errorf("group %d: %w", g.id, err)
		}
	}
	return nil
}

// awaited says what a start waits for until the group has a leader.
func (g *nodeGroup) awaited() string {
	if g.local == nil {
		return fmt.Sprintf("waiting for group %d", g.id)
	}
	return fmt.Sprintf("waiting for a majority of the voters of group %d: %s", g.id, strings.Join(g.local.View().Voters, ", "))
}

func (n *Node) startWorkers() {
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	n.workers.Go(func() { n.flusher.Run(ctx) })
	if n.roots != nil {
		n.workers.Go(func() { n.guard.Run(ctx, n.cold.Heartbeat.Run) })
	}
	n.workers.Go(func() { n.expiry.run(ctx) })
	n.workers.Go(func() { n.forks.run(ctx) })
	n.workers.Go(func() { n.tellOfLeaders(ctx) })
	n.workers.Go(func() { n.completeSplits(ctx) })
	n.workers.Go(func() { n.settings.follow(ctx) })
	n.workers.Go(func() { n.limitBuckets(ctx) })
	n.workers.Go(func() { n.retainBuckets(ctx) })
	if n.options.Cluster != nil {
		n.workers.Go(func() { n.FollowSlots(ctx) })
	}
	for _, c := range n.compactors {
		n.workers.Go(func() { c.Run(ctx, n.logs) })
	}
}

// Close stops the background work and the groups. Proposals that are under way
// get their answer or an error first. A second call does nothing.
func (n *Node) Close() (err error) {
	n.closing.Do(func() { err = n.close(func() {}) })
	return err
}

func (n *Node) stopWorkers() {
	if n.stop != nil {
		n.stop()
		n.workers.Wait()
	}
}

// close calls checkpoint when the states no longer change. A member's do until its groups are
// closed. A standalone node calls it before, while it still knows which streams have changed.
func (n *Node) close(checkpoint func()) error {
	n.stopWorkers()
	if n.options.Cluster == nil {
		checkpoint()
	}
	errs := []error{n.closeGroups()}
	if n.options.Cluster != nil {
		checkpoint()
	}
	if n.logs != nil {
		errs = append(errs, n.logs.Close())
	}
	if n.objects != nil {
		n.objects.Close()
	}
	if n.directory != nil {
		errs = append(errs, n.directory.Close())
	}
	return errors.Join(errs...)
}

// Directory is the node's data directory.
func (n *Node) Directory() *Directory { return n.directory }

// Shards is the number of shards.
func (n *Node) Shards() int { return n.options.Shards }

func (n *Node) now() int64 { return n.options.Now().UnixMilli() }

// Durable reports whether what is acknowledged is on disk.
func (n *Node) Durable() bool { return n.options.Engine.Durable() }
