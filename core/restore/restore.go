// Package restore creates the data directory of a new node from what is left of a cluster: its
// object store, data directories of its nodes, or both.
//
// Prepare reads everything, and writes only unlinked files in the new directory. It takes the
// newest state of each group, reconciles the groups, and reports what is kept and what is lost.
// Execute then fills the directory. The new cluster either continues in another store, leaving the
// old one unchanged, or takes the old store over by starting a new epoch, which fences the old
// nodes.
//
// Invariants:
//   - Surviving directories are never changed.
//   - Execute locks the new directory before it changes anything, and until it ends.
//   - Execute fails if another restore has claimed the new cluster's store since Prepare.
//   - The takeover is the last step, and no node starts on a directory before it.
//   - State in the store that the new cluster does not continue is kept as a named backup.
//   - A directory with the traces of a member is not taken over.
//   - Offsets of lost bytes are never issued again.
//   - A bucket is public only if it is so in the newest state that can be read.
//   - A loss is proven: an object is missing that the current root needs, or its complete bytes
//     fail a check. Any other error ends the call.
//
// Verify does what a restore would do, without a result, and reads everything.
//
// The package does not know S3, nor how states, logs and manifests are encoded.
package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/flipfs"
	"ursula/core/stream"
)

// Options say what to restore, and where.
type Options struct {
	// Node has the new data directory, which must not exist or be empty. Without any object
	// store, its Objects get copies of the cold objects.
	Node node.Options
	// To is another object store, in which the cluster continues. It gets copies of all objects
	// that the streams need. nil: the cluster continues in the store that it had.
	To objstore.Conditional
	// Backup names the backup to restore. "": the newest state.
	Backup string
	// Later is a store that may have a later state of the cluster, such as the present of a store
	// that is read as of an earlier time. Only its bucket settings are read. Optional.
	Later objstore.Conditional
	// Survivors are data directories of the old cluster.
	Survivors []Survivor
	// Prefer chooses among diverged histories: the Dir of a survivor, or TheStore.
	Prefer string
	// Partial accepts the losses that the report lists.
	Partial bool
	// Force takes the store over although its heartbeat or a root shows a running cluster.
	Force bool
	// Directory says that the store is a directory, which a member may have gone on using without a
	// manifest.
	Directory bool
	// Waiting is called before a wait of at most the given time for the heartbeat. Optional.
	Waiting func(time.Duration)
}

// Survivor is a data directory, with the places where its node kept cold objects for itself.
type Survivor struct {
	*datadir.Survivor
	Objects []objstore.Store
	// Corrected has the flipped bits that the FS of the directory undoes already. They are
	// reported.
	Corrected flipfs.Flips
}

// TheStore names the object store as the origin of a group, and in Options.Prefer.
const TheStore = "store"

// Report is what a restore keeps and loses.
type Report struct {
	Store manifest.StoreIdentity // identity of the restored cluster
	// TakesOver means that the cluster continues in the old store, and fences the old nodes.
	TakesOver bool
	// Replaces means that an earlier restore, finished or not, has claimed the target, and its node
	// has not started.
	Replaces bool
	Groups   []Group
	Settings Settings
	Webhooks int // subscriptions that call the old cluster's receivers, with its keys
	// Lost lists the forks that do not fit the saved state of their source; damage is the cause
	// only if there are Losses.
	Lost     []stream.Name
	Detached []stream.Name // such forks that keep their own bytes, as trimmed streams
	// Uncovered counts the groups of a recovery that no survivor has, and that therefore end at
	// their last checkpoint.
	Uncovered int
	Deleted   int // streams that the heartbeat lists as deleted after their checkpoint
	// Repaired lists the damaged index tables and documents of the manifest that were recovered in
	// full.
	Repaired []string
	Losses   []error // losses that only Options.Partial accepts
	// Archived lists the needed objects whose storage class needs a restore. They are not lost.
	Archived []string
	// Kept is the named backup with the state that the store had; "" if none is needed.
	Kept    string
	Renamed []string // the new names of backups that have the name of another one
	// Unfinished names the backups that lack parts, and stay in the store that is taken over. They
	// keep objects until they are deleted.
	Unfinished []string
	// Fallback is the dated name of the restored backup, if a newer one of the requested name lacks
	// parts.
	Fallback string
	// Refreshed means that Execute has moved on to newer roots, because the running cluster deleted
	// objects of the plan's.
	Refreshed bool
	Copied    int64 // bytes of cold objects that were copied
	Rebuilt   int64 // bytes of streams in lost or damaged objects that other objects have
}

// Group is one restored group.
type Group struct {
	From       string    // the Dir of a survivor, or TheStore; "" if nothing is left of it
	LastChange time.Time // time of the last restored change; zero if there is none
	Streams    int
	Bytes      uint64 // total size of the group's streams
}

// Why a restore is refused. Test with errors.Is.
var (
	// ErrNoStore says that no cluster has claimed an object store.
	ErrNoStore = errors.New("no store has written there")
	// ErrNotEmpty says that there is something in the new data directory.
	ErrNotEmpty = errors.New("is not an empty directory")
	// ErrAlive says that a cluster still writes the store's heartbeat or roots.
	ErrAlive = errors.New("a running cluster uses the store")
	// ErrMember says that a node may need objects in the store that its manifest does not list.
	ErrMember = errors.New("a cluster member, or a node with --cold local, may still use the directory")
	// ErrIncomplete says that there are losses, and Options.Partial is not set.
	ErrIncomplete = errors.New("not everything can be restored")
	// ErrOnlyBackups says that Options.Backup is not set for a store without checkpoints, such as
	// the destination of copies.
	ErrOnlyBackups = errors.New("the store has only backups, and no checkpoints of a cluster")
	// ErrDamagedBackup says that a backup cannot be copied, because its source has lost a part or
	// an object of it.
	ErrDamagedBackup = errors.New("the backup is damaged in the source")
	// ErrDiverged says that the survivors and the store have different histories.
	ErrDiverged = errors.New("the histories have diverged")
)

// spareTerms is how many terms the new cluster skips, because old leaders may still write objects,
// whose numbers begin with the term. Groups with more than 2^19 terms cannot split.
const spareTerms = 1 << 12

// Restore prepares a plan and executes it. from is nil if there are survivors and no store.
func Restore(ctx context.Context, from objstore.Conditional, o Options) (*Report, error) {
	p, err := Prepare(ctx, from, o)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	return p.Execute(ctx)
}

// Check returns why the plan cannot be executed. It may wait for the store's heartbeat.
func (p *Plan) Check(ctx context.Context) error {
	if p.TakesOver && !p.options.Force {
		// This comes first: a running cluster deletes objects, which look like losses.
		if err := p.checkStopped(ctx); err != nil {
			return err
		}
	}
	return p.CheckLosses()
}

// startupTime is how long a node that has just begun to serve gets to claim a root and write a
// heartbeat.
const startupTime = time.Second

// checkStopped returns ErrAlive if a cluster uses the store.
func (p *Plan) checkStopped(ctx context.Context) error {
	if err := backoff.Sleep(ctx, startupTime-time.Since(p.began)); err != nil {
		return err
	}
	if stoppedCleanly(ctx, p.store.backend, p.store.found) {
		return nil
	}
	return awaitSilence(ctx, p.store.backend, p.store.found, p.options.Waiting)
}

// Execute checks the plan and creates the data directory of a standalone node. After an error the
// directory is empty, unless another process has used it, and the restore can be repeated. The
// store is then unchanged, apart from copied and corrected objects, unless the takeover had begun.
func (p *Plan) Execute(ctx context.Context) (_ *Report, err error) {
	if err := p.Check(ctx); err != nil {
		return nil, err
	}
	o := &p.options.Node
	seed, err := datadir.LockSeed(o.FS, o.Dir)
	if err != nil {
		return nil, err
	}
	defer seed.Close()
	if err := checkEmpty(o.FS, o.Dir); err != nil { // it was not locked during Prepare
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, seed.Discard())
		}
	}()
	if p.TakesOver {
		if err := p.store.checkNotTakenOver(ctx); err != nil {
			return nil, fmt.Errorf("%w; nothing is restored into %s", err, o.Dir)
		}
	}
	if err := p.supply(ctx); err != nil {
		return nil, err
	}
	if err := p.fill(ctx, seed); err != nil {
		return nil, err
	}
	if p.TakesOver {
		if p, err = p.takeOver(ctx, seed); err != nil {
			return nil, fmt.Errorf("take the store over: %w; nothing is restored into %s", err, o.Dir)
		}
	}
	if err := p.confirmClaim(ctx); err != nil {
		return nil, fmt.Errorf("%w; nothing is restored into %s", err, o.Dir)
	}
	return &p.Report, seed.Finish()
}

// errRival says that two restores into one store have overlapped.
var errRival = fmt.Errorf("%w: another restore has claimed the new cluster's store meanwhile", objstore.ErrConflict)

// confirmClaim returns errRival if the new cluster's store no longer has the plan's identity. No
// node could start on the directory then.
func (p *Plan) confirmClaim(ctx context.Context) error {
	store := p.options.To
	if p.TakesOver {
		store = p.store.backend
	}
	if store == nil {
		return nil
	}
	id, err := manifest.ReadIdentity(ctx, store)
	if err != nil {
		return fmt.Errorf("confirm the claim of the store: %w", err)
	}
	if id != p.Store {
		return errRival
	}
	return nil
}

// supply gives the new cluster's store the objects that it lacks. It comes before fill, because the
// losses that it finds decide which backups the groups note.
func (p *Plan) supply(ctx context.Context) error {
	switch {
	case p.options.To != nil:
		return p.copyToTarget(ctx)
	case p.TakesOver:
		if err := p.corrected.writeBack(ctx); err != nil {
			return err
		}
		known := len(p.Losses)
		if err := p.copyObjects(ctx, p.objects.store); err != nil || len(p.Losses) == known {
			return err
		}
		return p.keepBackups(ctx)
	}
	return nil
}

// fill writes the plan's groups to the data directory, and also their objects if the new cluster
// has no other store.
func (p *Plan) fill(ctx context.Context, seed *datadir.Seed) error {
	o, now := p.options.Node, time.Now().UnixMilli()
	if err := seed.Discard(); err != nil {
		return err
	}
	progress := progressOf(ctx)
	progress.begin(Writing, p.streams())
	defer progress.begin(Idle, 0)
	stream.InParallel(p.groups, func(g int, m *stream.Machine) {
		m.Renew(p.Store.Incarnation, p.unsure, now)
		progress.pass(uint32(g), m.Streams())
	})
	if err := restoreBuckets(p.groups, now); err != nil {
		return err
	}
	if err := p.keepPrivate(now); err != nil {
		return err
	}
	if err := restoreMetadata(p.groups, p.store.slots, p.store.notes, p.Store, now); err != nil {
		return err
	}
	if err := p.recordHistories(now); err != nil {
		return err
	}
	o.Groups = p.Store.Groups
	var unsupplied error
	supply := func() error { unsupplied = p.supplyLocally(ctx); return unsupplied }
	if err := node.Seed(ctx, o, seed, p.groups, p.term+spareTerms, supply); err != nil && unsupplied == nil {
		return fmt.Errorf("make the data directory: %w", err)
	}
	return unsupplied
}

func (p *Plan) streams() (n int) {
	for _, m := range p.groups {
		n += m.Streams()
	}
	return n
}

// supplyLocally is supply for a new cluster that keeps its objects in the data directory.
func (p *Plan) supplyLocally(ctx context.Context) error {
	if p.TakesOver || p.options.To != nil {
		return nil
	}
	local, err := p.options.Node.Objects()
	if err != nil {
		return err
	}
	defer local.Close()
	defer progressOf(ctx).begin(Writing, 0) // the tables are still to be installed
	return p.copyObjects(ctx, local)
}
