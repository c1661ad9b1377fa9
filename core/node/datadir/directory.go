// Package datadir owns a node's data directory: its lock, its identity file, its layout, and the
// small files that other packages keep in it (docs/internals/formats/README.md).
//
// Invariants:
//   - one process uses a directory at a time;
//   - the engine, the node ID and the initial number of groups never change;
//   - a node has a replica of a group if and only if the group's folder exists.
//
// The package does not read the journal or Raft snapshots, except to have package migrate convert
// those of release 0.1.
package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ursula/core/base/feature"
	"ursula/core/base/iolock"
	"ursula/core/node/migrate"
	"ursula/core/node/setup"
	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// Names in the data directory.
const (
	identityFile = "node.json"
	lockFile     = "LOCK"
	journalDir   = "journal"
	groupsDir    = "groups"

	// RefusalFile marks a directory that must not serve again: its object store belongs to a
	// restored cluster, or has a history that the directory lacks.
	RefusalFile = "refused.json"
)

// Reasons why a data directory cannot be used.
var (
	ErrInUse    = errors.New("data directory is in use by another process")
	ErrMismatch = errors.New("data directory was made with other settings")
	ErrDamaged  = errors.New("data directory is damaged")
	ErrRefused  = errors.New("this data directory must not serve") // a RefusalFile exists
)

// Options say which directory to claim, and for which node. FS, Dir, NodeID and Engine are
// required.
type Options struct {
	FS     vfs.FS
	Dir    string
	NodeID string
	Engine setup.Engine
	Groups int // 0: the number that the directory or its cluster has

	Logger *slog.Logger // logs the progress of a migration
	// DeferMigration leaves the migration of a member's directory to RecordFeatureVersion, so that
	// a member that waits for the others can still be rolled back. The caller must record a version
	// before it opens the journal.
	DeferMigration bool

	// Seed is set by the restore that has locked the directory. Claim then marks it as incomplete,
	// and no node can claim it before Seed.Finish.
	Seed *Seed
}

// Directory is a data directory that this process has locked. Its methods may be called
// concurrently.
type Directory struct {
	files vfs.FS
	dir   string
	lock  io.Closer
	id    atomic.Pointer[NodeIdentity] // replaced, never modified

	updating iolock.Mutex // held while the identity is replaced
	refused  atomic.Bool  // Refuse has begun, and may need the space of the probe

	mount     string                 // vfs.FS.Mount of the directory
	suspicion atomic.Pointer[string] // see Suspicion
	recording iolock.Mutex           // held while runFile is replaced
	running   bool                   // BeginRun was called; guarded by recording
	ends      map[uint64]int64       // of the last RefreshRun; guarded by recording
	lastEnds  map[uint64]int64       // see Reached

	// migrated returns once the directory has today's formats. The first call migrates it.
	migrated func() error
}

// Claim locks a directory and reads its identity, or creates one if the directory is new. It
// migrates a directory of release 0.1. ErrInUse, ErrMismatch, ErrDamaged and ErrRefused say why a
// directory cannot be used.
func Claim(o Options) (*Directory, error) {
	lock, err := o.lock()
	if err != nil {
		return nil, err
	}
	d := &Directory{files: o.FS, dir: o.Dir, lock: lock, migrated: func() error { return nil }}
	if err = d.syncExisting(); err == nil {
		err = d.identify(&o)
	}
	if err == nil {
		err = d.inspectRun()
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

func (o *Options) lock() (io.Closer, error) {
	if o.Seed != nil {
		return borrowedLock{}, nil
	}
	return lockDirectory(o.FS, o.Dir)
}

// lockDirectory creates a data directory if necessary, and locks it.
func lockDirectory(files vfs.FS, dir string) (io.Closer, error) {
	if err := files.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	lock, err := files.Lock(path.Join(dir, lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrInUse, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	return lock, nil
}

// syncExisting makes the directory's existing entries durable. An earlier process may have renamed
// a small file or created a group's folder without a successful sync, and the groups vote and
// acknowledge entries before Begin.
func (d *Directory) syncExisting() error {
	if err := d.SyncGroups(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := errors.Join(d.files.SyncDir(d.dir), vfs.SyncParents(d.files, d.dir)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

func (d *Directory) identify(o *Options) error {
	if o.Seed != nil {
		if err := d.beginSeed(); err != nil {
			return err
		}
	} else if err := checkSeeded(d.files, d.dir); err != nil {
		return err
	}
	if err := d.checkRefusal(); err != nil {
		return err
	}
	id, err := Inspect(d.files, d.dir)
	d.id.Store(&id)
	switch {
	case err == nil && o.Seed != nil && id.unused(): // it gets a new identity
	case err == nil:
		if err := id.checkOptions(o); err != nil {
			return err
		}
		d.migrated = sync.OnceValue(func() error {
			if err := d.migrate(o.Logger); err != nil {
				return err
			}
			return d.checkBegun()
		})
		if o.DeferMigration && id.Cluster != "" && id.Version == identityVersion {
			return d.checkBegun()
		}
		return d.migrated()
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := checkJournal(d.files, d.dir, false); err != nil {
		return err
	}
	return d.write(newIdentity(o))
}

// checkBegun returns an error if the directory must have a journal and has none.
func (d *Directory) checkBegun() error {
	if id := d.Identity(); !id.Begun || !id.Engine.Durable() {
		return nil
	}
	return checkJournal(d.files, d.dir, true)
}

// migrate converts a directory of release 0.1, or completes a conversion that was interrupted.
func (d *Directory) migrate(log *slog.Logger) error {
	id := d.Identity()
	o := migrate.Options{
		FS:     d.files,
		Dir:    d.dir,
		Logger: cmp.Or(log, slog.New(slog.DiscardHandler)),
		Commit: func() error {
			id.Version = migratedVersion
			return d.write(id)
		},
	}
	switch {
	case id.Version == migratedVersion:
		return migrate.Finish(o)
	case id.Version == identityVersion && id.Engine.Durable():
		if err := d.checkBegun(); err != nil { // the migration would create a missing journal
			return err
		}
		return migrate.Start(o)
	}
	return nil
}

// Identity returns the content of node.json.
func (d *Directory) Identity() NodeIdentity { return *d.id.Load() }

// Formed reports whether the number of groups and the cluster or its initial members are recorded.
func (d *Directory) Formed() bool {
	id := d.Identity()
	return id.Groups > 0 && (id.Cluster != "" || len(id.InitialMembers) > 0)
}

// Form durably records the node's cluster. The initialMembers are empty on a node that joins.
func (d *Directory) Form(cluster string, groups int, initialMembers []string) error {
	return d.update(func(id *NodeIdentity) { id.Cluster, id.Groups, id.InitialMembers = cluster, groups, initialMembers })
}

// Begin syncs the directories that the journal and the groups have created, and records that the
// node has served. Call it before anything is acknowledged: a synced file is lost if a power
// failure removes its directory.
func (d *Directory) Begin() error {
	id := d.Identity()
	dirs := []string{d.dir}
	if id.Engine.Durable() {
		groups := path.Join(d.dir, groupsDir)
		if err := d.files.MkdirAll(groups); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
		dirs = append([]string{groups}, dirs...)
	}
	for _, dir := range dirs {
		if err := d.files.SyncDir(dir); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return d.update(func(id *NodeIdentity) { id.Begun = true })
}

// FeatureVersion returns the recorded feature version, or 0. Releases up to 0.3 record none.
func (d *Directory) FeatureVersion() uint64 { return d.Identity().FeatureVersion() }

// RecordFeatureVersion raises the directory's version, so that programs without support for the
// feature version refuse it.
func (d *Directory) RecordFeatureVersion(version uint64) error {
	switch {
	case version > feature.Newest:
		return fmt.Errorf("the cluster has feature version %d, and this build supports %d: run the release of the other members", version, feature.Newest)
	case version+featureOffset <= migratedVersion:
		return nil
	}
	if err := d.migrated(); err != nil {
		return err
	}
	if id := d.Identity(); id.Begun && id.FeatureVersion() < feature.Renewal && version >= feature.Renewal {
		if err := d.BeginRun(); err != nil { // from now on, a start without runFile is suspect
			return err
		}
	}
	return d.update(func(id *NodeIdentity) { id.Version = max(id.Version, int(version)+featureOffset) })
}

// update stores a changed identity.
func (d *Directory) update(change func(*NodeIdentity)) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	id := d.Identity()
	change(&id)
	if reflect.DeepEqual(id, d.Identity()) {
		return nil
	}
	return d.write(id)
}

func (d *Directory) write(id NodeIdentity) error {
	id.Checksum = id.sum()
	encoded, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", identityFile, err)
	}
	if err := d.Save(identityFile, append(encoded, '\n')); err != nil {
		return err
	}
	d.id.Store(&id)
	return nil
}

// Close records a clean stop, and unlocks the directory. Close the journal first.
func (d *Directory) Close() error { return errors.Join(d.endRun(), d.lock.Close()) }

// IndexPath returns the directory of the stream index in a data directory.
func IndexPath(dir string) string { return path.Join(dir, "index") }

// JournalPath returns the directory of the journal in the data directory dir.
func JournalPath(dir string) string { return path.Join(dir, journalDir) }

// GroupPath returns the folder of a group's Raft snapshots in the data directory dir.
func GroupPath(dir string, group uint32) string {
	return path.Join(dir, groupsDir, fmt.Sprintf("%05d", group))
}

// Groups returns the groups that have a folder in the data directory dir, in ascending order.
func Groups(files vfs.FS, dir string) (groups []uint32, err error) {
	names, err := files.List(path.Join(dir, groupsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	for _, name := range names {
		id, err := strconv.ParseUint(name, 10, 32)
		if err == nil && id < stream.MaxGroups && name == path.Base(GroupPath(dir, uint32(id))) {
			groups = append(groups, uint32(id))
		}
	}
	slices.Sort(groups)
	return groups, nil
}

// SyncGroups makes the creation or removal of a group's folder durable.
func (d *Directory) SyncGroups() error {
	if err := d.files.SyncDir(path.Join(d.dir, groupsDir)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// maxSmallFile limits the bytes that Load reads.
const maxSmallFile = 16 << 20

// Save replaces a small file in the directory, atomically and durably. Calls for one file must not
// overlap. After an error, Load may return content that is not durable.
func (d *Directory) Save(file string, content []byte) error {
	if err := vfs.ReplaceFile(d.files, path.Join(d.dir, file), content); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

// probeFile is the scratch file that Probe writes.
const probeFile = "probe"

// Probe writes and syncs a byte, for a caller that measures the disk. It returns only errors of the
// device or the file system. Others, such as a full disk or the file's permissions, need not keep
// the node from working.
func (d *Directory) Probe() error {
	if d.refused.Load() {
		return nil
	}
	name := path.Join(d.dir, probeFile)
	f, err := d.files.OpenReadWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.files.Create(name)
	}
	if err == nil {
		_, err = f.WriteAt([]byte{'\n'}, 0)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS) {
		return err
	}
	return nil
}

// Load returns the content of a small file, or nil if it does not exist.
func (d *Directory) Load(file string) ([]byte, error) {
	content, err := vfs.ReadFile(d.files, path.Join(d.dir, file), maxSmallFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return content, nil
}

// recordedRefusal is the content of RefusalFile.
type recordedRefusal struct {
	Time   time.Time `json:"time"`
	Reason string    `json:"reason"`
}

const refusalAdvice = "Keep the directory: it may have appends that the object store lacks. " +
	"\"ursula ctl recover\" creates a new cluster from it, see docs/operate/recovery.md"

// Refuse records why the directory must not serve again, and returns the error for the operator.
func (d *Directory) Refuse(reason error, now time.Time) error {
	d.refused.Store(true)
	content, err := json.MarshalIndent(recordedRefusal{Time: now.UTC(), Reason: reason.Error()}, "", "  ")
	if err == nil {
		err = d.Save(RefusalFile, append(content, '\n'))
	}
	if errors.Is(err, syscall.ENOSPC) {
		// Any content refuses. A rename needs no quota, and on most file systems no space. On the
		// others, the probe's block leaves room for the name of an empty file.
		probe := path.Join(d.dir, probeFile)
		if err = vfs.Publish(d.files, probe, path.Join(d.dir, RefusalFile)); err != nil {
			_ = d.files.Remove(probe)
			err = d.Save(RefusalFile, nil)
		}
	}
	return errors.Join(fmt.Errorf("%w: %w. %s", ErrRefused, reason, refusalAdvice), err)
}

// checkRefusal returns ErrRefused if an earlier process has recorded a refusal, readable or not.
func (d *Directory) checkRefusal() error {
	content, err := d.Load(RefusalFile)
	if content == nil || err != nil {
		return err
	}
	var r recordedRefusal
	if err := json.Unmarshal(content, &r); err != nil {
		r.Reason = "the reason is unreadable"
	}
	return fmt.Errorf("%w: %s: %s. %s", ErrRefused, path.Join(d.dir, RefusalFile), r.Reason, refusalAdvice)
}
