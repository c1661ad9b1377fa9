package storecmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/stores"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/objstore"
	"ursula/core/storage/datadir"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
)

// sourceList opens the sources of a repair. It reads S3 with this machine's credentials, and the
// nodes' directories through the nodes.
type sourceList struct {
	cluster repair.Cluster
	from    []coldstore.Description
	region  string // for a store of the cluster that names none

	sources []repair.Source
	inS3    []coldstore.Description
	opened  []coldstore.Store
}

// open implements repair.Options.Open.
func (l *sourceList) open(ctx context.Context, d repair.Description) []repair.Source {
	if d.Store.Shared() {
		l.addS3(ctx, d.Store, true)
	} else if !slices.ContainsFunc(d.Copies, func(c repair.Copy) bool { return !c.Former }) { // members list their own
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
	return l.sources
}

func (l *sourceList) add(s repair.Source, store objstore.Store, err error) {
	if s.Err = err; err == nil {
		s.Stores = []objstore.Store{store}
	}
	l.sources = append(l.sources, s)
}

func (l *sourceList) addDirectory(ctx context.Context, d coldstore.Description, cluster repair.Description) {
	_, dir, _ := d.Parse()
	_, err := os.Stat(dir) // the store would look empty
	var store coldstore.Store
	if err == nil {
		store, err = coldstore.OpenForReading(ctx, d)
	}
	if l.add(repair.Source{Name: d.String(), SameCluster: isLocalStoreOf(cluster, dir)}, store, err); err == nil {
		l.opened = append(l.opened, store)
	}
}

// isLocalStoreOf reports whether a store is in the data directory of one of a cluster's present or
// former nodes, or in a copy of that.
func isLocalStoreOf(cluster repair.Description, dir string) bool {
	if filepath.Base(dir) != stores.LocalDir {
		return false
	}
	id, err := datadir.Inspect(vfs.OS{}, filepath.Join(dir, ".."))
	return err == nil && (id.Cluster != "" && id.Cluster == cluster.Cluster || slices.Contains(cluster.Disks, id.Disk))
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
		l.opened = append(l.opened, store)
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
	for _, store := range l.opened {
		store.Close()
	}
}
