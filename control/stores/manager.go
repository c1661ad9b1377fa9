package stores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/control/stores/moving"
	"ursula/core/base/shellquote"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/heal"
	"ursula/core/cold/manifest"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/peerstore"
)

// signatureLife is how long S3 accepts a request after it was signed.
const signatureLife = 15 * time.Minute

// Node is what a Manager needs from the open node.
type Node struct {
	Catalog peerstore.Catalog
	CatchUp func(ctx context.Context, key string) error // see peerstore.MirrorOptions
	Leads   func(group uint32) bool
	Groups  func() int
	// Identity returns the identity with which the cluster claims stores.
	Identity func(context.Context) (manifest.StoreIdentity, error)
	// Lineage is fence.Groups.Lineage. It is required if the store has a manifest, or had one.
	Lineage func(ctx context.Context, group uint32) (manifest.Lineage, error)
	// KeepsBackup is backup.Manager.Keeps. It is required if the store has a manifest.
	KeepsBackup func(ctx context.Context, group uint32, id manifest.BackupID) (bool, error)
	// Needs reports whether a replica refers to an object. Size returns its size as it was written,
	// or 0 if that is unknown.
	Needs func(key string) bool
	Size  func(key string) int64
	// Damage returns the cluster's list of damage. It may be nil.
	Damage func(ctx context.Context) ([]cold.DamageNote, error)
}

// Manager owns the object stores of a node: the current one, which gets all new objects, and the
// former ones, from which it migrates objects there. Call Join (in a cluster), Open, Start and
// Stop in this order. Closing the result of Open comes last.
//
// Invariant: a store is in the History before it has objects, and never if it is another cluster's.
type Manager struct {
	Stack
	History *History // set by Open; it stays empty for a volatile store
	Peers   *Peers   // set by Join; nil on a standalone node

	current objstore.Store
	// documents is the current store without its cache; nil for the data directory.
	documents objstore.Conditional
	claimable objstore.Conditional // documents without requireIdentity; nil without a manifest
	// claim is the current store until it is known to be ours; nil without a manifest.
	claim          *claimedStore
	migrations     []*migration
	opened         atomic.Bool // migrations is fully populated
	warnOfFullDisk sync.Once

	// leftover is the current store, if it is a directory with a manifest that is no longer
	// written.
	leftover *leftover

	healer       *heal.Store        // nil unless the current store is on this node's disk
	checksumScan *heal.ChecksumScan // nil unless the current store is on this node's disk
	healing      sync.WaitGroup

	node      Node
	purging   chan struct{}               // semaphore held during a purge
	verified  map[string]*moving.Verified // by the URL of a former store; protected by purging
	stop      context.CancelFunc
	migrating sync.WaitGroup
}

// New returns a Manager that has opened nothing yet.
func New(o Options) *Manager {
	return &Manager{options: o, History: new(History), purging: make(chan struct{}, 1), stop: func() {}}
}

// Open opens the configured store and the former ones that may still have objects. The data
// directory must be locked. The result is an objstore.Conditional if the store has a manifest.
func (m *Manager) Open() (node.Objects, error) {
	local, err := m.openLocal()
	if err == nil && (m.Cache == nil || m.options.CacheBytes == 0) {
		// No scrub would clear an earlier cache.
		err = blockcache.RemoveFile(m.options.FS, filepath.Join(m.options.Data, cacheDir))
	}
	if err != nil {
		m.close()
		return nil, err
	}
	m.opened.Store(true)
	objects := local
	if m.Peers == nil {
		m.openHealing(local)
	} else {
		m.Peers.dial()
		shared := m.Peers.open(m.openHealing(local))
		m.closers = slices.Insert(m.closers, 0, shared.Close)
		objects = shared
	}
	if m.claim != nil {
		return withManifest{m.top(objects, local), m.documents, m.claim.inner}, nil
	}
	return m.top(objects, local), nil
}

// openLocal opens this node's own stores, and chains the former ones behind the current one.
func (m *Manager) openLocal() (objects objstore.Store, err error) {
	o := &m.options
	if o.Volatile {
		store, err := dirstore.Open(dirstore.Options{FS: o.FS, Dir: filepath.Join(o.Data, volatileDir), Volatile: true})
		if err == nil {
			m.OnClose(store.Close)
		}
		return store, err
	}
	m.History, err = OpenHistory(o.FS, filepath.Join(o.Data, HistoryFile))
	if err != nil {
		return nil, err
	}
	if err := checkChange(m.History.Current(), o); err != nil {
		return nil, err
	}
	former, returned := m.History.Before(o.Store, time.Now())
	if m.neverLocal() {
		former = slices.DeleteFunc(former, func(l objstore.Location) bool { return l.URL == "" })
	}
	cache := blockcache.Options{FS: o.FS, Dir: filepath.Join(o.Data, cacheDir), Disk: o.CacheBytes}
	m.current, m.documents, err = m.open(o.Store, cache)
	if err != nil {
		return nil, err
	}
	if m.documents != nil && (m.Peers == nil || o.Store.Shared()) {
		// One store has all objects, so it can have a manifest.
		m.claimable, m.documents = m.documents, m.requireIdentity(m.documents)
		m.claim = newClaimedStore(m.current)
		m.current = m.claim
	} else if err := m.useDirectory(); err != nil {
		return nil, err
	} else if err := m.protectLeftover(m.current.(objstore.Conditional)); err != nil {
		// The type assertion above holds, because a directory has no cache.
		return nil, err
	}
	objects, cache.Disk = m.current, 0
	for _, l := range former {
		from, documents, err := m.open(l, cache)
		if err != nil {
			return nil, err
		}
		options := m.moveOptions(l, from, objects)
		options.Deleted = func(ctx context.Context, key string) (bool, error) { return m.ofDeletedBackup(ctx, from, key) }
		if o.Store.Shared() && !returned.IsZero() {
			// Deletions of a process that was leaving the store may still arrive.
			options.StartDelay = min(max(signatureLife-time.Since(returned), 0), signatureLife)
		}
		mover := moving.New(options)
		m.migrations, objects = append(m.migrations, &migration{Store: mover, from: l, objects: from, documents: documents}), mover
	}
	return objects, nil
}

// ErrNotEmpty refuses a new directory that has objects. Without a manifest, nothing says whose they
// are.
var ErrNotEmpty = errors.New("it has cold objects that are not this node's: choose an empty directory")

// useDirectory records a directory without a manifest as the current store. A new one must be
// empty, because its objects would count as copies of this node's.
func (m *Manager) useDirectory() error {
	if l := m.options.Store; !m.History.Knows(l.URL) {
		for object, err := range m.current.List(context.Background(), "") {
			if err != nil || isColdObject(object.Key) {
				return fmt.Errorf("%s: %w", l, cmp.Or(err, ErrNotEmpty))
			}
		}
	}
	return m.use()
}

// protectLeftover keeps the objects of a manifest that the current directory has, and that the node
// no longer writes.
func (m *Manager) protectLeftover(dir objstore.Conditional) (err error) {
	m.leftover, err = readLeftover(context.Background(), dir)
	if err != nil {
		return fmt.Errorf("%s: %w", m.options.Store, err)
	}
	if m.leftover != nil {
		m.current = m.leftover
	}
	return nil
}

// use records the configured store as the current one.
func (m *Manager) use() error {
	err := m.History.Use(m.options.Store, time.Now())
	if err == nil && m.neverLocal() {
		return m.History.Forget("")
	}
	return err
}

// neverLocal reports whether the data directory has never held cold objects.
func (m *Manager) neverLocal() bool {
	_, err := m.options.FS.List(filepath.Join(m.options.Data, LocalDir))
	return errors.Is(err, fs.ErrNotExist)
}

// Start begins the migration from former stores, and the exchange with other members.
func (m *Manager) Start(n Node) {
	ctx, stop := context.WithCancel(context.Background())
	m.node, m.stop = n, stop
	for _, k := range m.History.Kept() {
		m.remindOfPurge(k.Location)
	}
	if m.Peers != nil {
		m.Peers.start(ctx, n)
	}
	m.startHealing(ctx)
	if m.leftover != nil {
		m.migrating.Go(func() { m.retireManifest(ctx) })
	}
	for _, mv := range m.migrations {
		m.migrating.Go(func() {
			if mv.Run(ctx, n.Catalog) && m.awaitIndependence(ctx, mv) {
				m.retireEventually(ctx, mv)
			}
		})
	}
}

// Wait returns when all migrations are complete and recorded, or stopped.
func (m *Manager) Wait() { m.migrating.Wait() }

// Stop stops the background work. Call it before the node is closed, even if Open or Start failed.
func (m *Manager) Stop() error {
	m.stop()
	m.Wait()
	m.stopHealing()
	if m.Peers == nil {
		return nil
	}
	return m.Peers.close()
}

// ownCopies returns the part of the local stores that counts as this member's copies. A shared
// store that the member is leaving does not.
func (m *Manager) ownCopies(local objstore.Store) objstore.Store {
	switch {
	case m.options.Store.Shared():
		return unlisted{local}
	case slices.ContainsFunc(m.migrations, func(mv *migration) bool { return mv.from.Shared() }):
		return m.current
	}
	return local
}

func isColdObject(key string) bool {
	_, ok := coldobject.ParseKey(key)
	return ok
}

// Unscrubbed describes where this member's choice of store leaves deleted bytes that a scrub cannot
// remove, apart from former stores and backups.
func (m *Manager) Unscrubbed() (holders []string) {
	if m.Peers == nil {
		return nil
	}
	self := m.Peers.cluster.Self
	if m.leftover != nil && !m.leftover.retired.Load() {
		holders = append(holders, "checkpoints in the directory of node "+self+", which the cluster is not known to continue")
	}
	if other, ok := m.Peers.withOtherStore(); ok {
		// The groups that this node leads delete nothing there.
		holders = append(holders, fmt.Sprintf("the store %s, which node %s does not use", other.Cold.Store, self))
	}
	return holders
}

// KeepsVersions reports whether the current store may have old versions of deleted objects. It
// returns nil if that is unknown.
func (m *Manager) KeepsVersions(ctx context.Context) *bool {
	if !m.options.Store.Shared() {
		return new(false)
	}
	if m.versioned == nil || !m.Writable() {
		return nil
	}
	keeps, err := m.versioned.KeepsVersions(ctx)
	if err != nil {
		m.options.Log.Warn("cannot tell whether the object store keeps old versions", "error", err)
		return nil
	}
	return &keeps
}

// SharedURL returns the URL of the current store if other members can find all of this node's
// objects there, and "" otherwise. It may be called at any time.
func (m *Manager) SharedURL() string {
	if m.options.Store.Shared() && m.migrated() {
		return m.options.Store.URL
	}
	return ""
}

// ErrColdMissing refuses a start that would leave a store because --cold was forgotten.
var ErrColdMissing = errors.New("--cold is missing")

// checkChange refuses to leave the last store by omission, and logs every other change of store.
func checkChange(last objstore.Location, o *Options) error {
	switch next := o.Store; {
	case last.URL != "" && next.URL == "" && !o.Local:
		return fmt.Errorf("%w: this data directory keeps its cold objects in %s: start with --cold %s, or with --cold %s "+
			"to copy them into the data directory and stop using that store",
			ErrColdMissing, last, shellquote.Word(last.URL), objstore.Local)
	case last.Shared() && !next.Shared():
		o.Log.Warn("--cold has changed: new data is not written to S3, and cannot be restored from there", "from", last.Name(), "to", next.Name())
	case last.URL != "" && last.URL != next.URL:
		o.Log.Warn("--cold has changed: restores, edges and Lambda functions must use the new store", "from", last.Name(), "to", next.Name())
	case last.Shared() && last.Endpoint != next.Endpoint:
		o.Log.Warn("--s3-endpoint has changed", "from", endpointOf(last), "to", endpointOf(next))
	}
	return nil
}

func endpointOf(l objstore.Location) string { return cmp.Or(l.Endpoint, "the default endpoint") }
