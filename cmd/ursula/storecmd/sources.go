package storecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/stores"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/restore"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
)

// sourceList opens the sources of a repair. It reads S3 with this machine's credentials, and the
// nodes' directories through the nodes.
type sourceList struct {
	cluster repair.Cluster
	from    []coldstore.Description
	region  string // default for cluster stores that name no region

	sources []repair.Source
	inS3    []coldstore.Description
	closers []func()
}

// open implements repair.Options.Open.
func (l *sourceList) open(ctx context.Context, d repair.Description) []repair.Source {
	if d.Store.Shared() {
		l.addS3(ctx, d.Store, true)
	} else if !slices.ContainsFunc(d.Copies, func(c repair.Copy) bool { return !c.Former }) {
		// Members list their own copies.
		l.add(repair.Source{Name: d.Store.String(), Own: true}, repair.StoreOf(l.cluster, nil), nil)
	}
	for _, c := range d.Copies {
		if c.Store.Shared() {
			l.addS3(ctx, c.Store, true)
		} else {
			l.add(repair.Source{Name: fmt.Sprintf("%s of node %s", c.Store, c.Node), Own: true}, repair.StoreOf(l.cluster, &c), nil)
		}
	}
	for _, from := range l.from {
		if from.Shared() {
			l.addS3(ctx, from, from.URL == d.Store.URL)
		} else {
			l.addDirectory(ctx, from, d)
		}
	}
	return append(l.sources, repair.CachesOf(l.cluster, d)...)
}

func (l *sourceList) add(s repair.Source, store objstore.Store, err error) {
	if s.Err = err; err == nil {
		s.Stores = []objstore.Store{store}
	}
	l.sources = append(l.sources, s)
}

func (l *sourceList) addDirectory(ctx context.Context, d coldstore.Description, cluster repair.Description) {
	_, dir, _ := d.Parse()
	s := repair.Source{Name: d.String()}
	var err error
	if data := filepath.Join(dir, ".."); filepath.Base(dir) == stores.LocalDir && isDataDirectory(data) {
		s.SameCluster = belongsTo(cluster, data)
		if s.Replicas, err = l.readReplicas(data); err != nil {
			l.add(repair.Source{Name: "the journal of " + data}, nil, err)
		}
	}
	if len(s.Replicas) == 0 {
		_, err = os.Stat(dir) // the store would look empty
	}
	var store coldstore.Store
	if err == nil {
		store, err = coldstore.OpenForReading(ctx, d)
	}
	if l.add(s, store, err); err == nil {
		l.closers = append(l.closers, store.Close)
	}
}

// belongsTo reports whether a data directory is that of a present or former node, or a copy of it.
func belongsTo(cluster repair.Description, dir string) bool {
	id, err := datadir.Inspect(vfs.OS{}, dir)
	return err == nil && (id.Cluster != "" && id.Cluster == cluster.Cluster || slices.Contains(cluster.Disks, id.Disk))
}

// readReplicas returns the states in a data directory, which stays locked until close.
func (l *sourceList) readReplicas(dir string) ([]*search.Replica, error) {
	locked, err := datadir.OpenSurvivor(vfs.OS{}, dir)
	if err != nil {
		return nil, err
	}
	replicas, release, err := restore.ReadReplicas(locked, restore.Scratch{FS: vfs.OS{}, Dir: os.TempDir()})
	if err != nil {
		return nil, errors.Join(err, locked.Close())
	}
	l.closers = append(l.closers, release, func() { _ = locked.Close() })
	return replicas, nil
}

// addS3 adds a store and its old versions, unless they are there.
func (l *sourceList) addS3(ctx context.Context, d coldstore.Description, own bool) {
	if slices.ContainsFunc(l.inS3, func(had coldstore.Description) bool { return had.URL == d.URL && had.Endpoint == d.Endpoint }) {
		return
	}
	l.inS3, d.Region = append(l.inS3, d), cmp.Or(d.Region, l.region)
	store, err := coldstore.OpenS3(ctx, d)
	current := &s3.Retrying{Opened: store}
	l.add(repair.Source{Name: d.String(), Own: own}, current, err)
	old := repair.Source{Name: "the old versions of " + d.String(), Own: own, Versions: true, Err: err}
	if err == nil {
		l.closers = append(l.closers, store.Close)
		var views []*s3.View
		views, old.Err = store.OldVersions(ctx, current.Do, []string{manifest.BackupsPrefix, "g", manifest.IdentityKey, coldobject.PrivatePrefix}, isCopyOrProof)
		for _, view := range views {
			old.Stores = append(old.Stores, current.Beside(view))
		}
	}
	l.sources = append(l.sources, old)
}

// isCopyOrProof leaves out the roots, which have many versions, and refer to what is lost anyway.
func isCopyOrProof(key string) bool {
	_, object := coldobject.ParseAnyKey(key)
	_, _, part := manifest.ParseBackupKey(key)
	return object || part || key == manifest.IdentityKey
}

func (l *sourceList) close() {
	for _, closer := range l.closers {
		closer()
	}
}
