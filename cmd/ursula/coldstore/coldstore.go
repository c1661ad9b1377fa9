// Package coldstore opens the object store that --cold names: a directory, or a prefix in S3.
package coldstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
)

type (
	// Description says which store to open, and how to reach it.
	Description = objstore.Location
	// S3 says how to reach a store that speaks S3.
	S3 = objstore.S3
	// Store is an open store.
	Store = objstore.Opened
)

// Local names the directory inside the data directory.
const Local = objstore.Local

// ErrInUse says that another process uses the directory of a store.
var ErrInUse = errors.New("directory of cold objects is in use by another process")

// Open opens a store. A directory is created if it is missing, and belongs to this process until
// Close. S3 gets no request yet.
func Open(ctx context.Context, d Description) (Store, error) {
	s3Bucket, path, err := d.Parse()
	switch {
	case err != nil:
		return nil, err
	case s3Bucket == "":
		return OpenDirectory(vfs.OS{}, path)
	}
	return openS3(ctx, s3Bucket, path, d.S3)
}

// OpenS3 is Open for a store in S3, which may have versions.
func OpenS3(ctx context.Context, d Description) (*s3.Store, error) {
	s3Bucket, prefix, err := d.Parse()
	if err != nil {
		return nil, err
	}
	return openS3(ctx, s3Bucket, prefix, d.S3)
}

// OpenAsOf opens a read-only view of a store in a versioned S3 bucket, as it was at a past time.
func OpenAsOf(ctx context.Context, d Description, at time.Time, retry s3.Retry) (*s3.View, error) {
	store, err := OpenS3(ctx, d)
	if err != nil {
		return nil, err
	}
	view, err := store.AsOf(ctx, at, retry)
	if err != nil {
		store.Close()
	}
	return view, err
}

func openS3(ctx context.Context, s3Bucket, prefix string, d S3) (*s3.Store, error) {
	return s3.Open(ctx, s3.Options{
		Bucket:    s3Bucket,
		Prefix:    prefix,
		Endpoint:  d.Endpoint,
		Region:    d.Region,
		KMSKey:    d.KMSKey,
		PathStyle: d.PathStyle,
	})
}

// lockName is not a valid object key.
const lockName = ".lock"

// openForReading is how many files such a store keeps open. Its users read most objects once.
const openForReading = 4

// OpenForReading opens a store that others may use meanwhile. The caller writes nothing.
func OpenForReading(ctx context.Context, d Description) (Store, error) {
	s3Bucket, dir, err := d.Parse()
	if err != nil || s3Bucket != "" {
		return Open(ctx, d)
	}
	b, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: dir, Reading: true, MaxOpen: openForReading})
	return b, err
}

// OpenDirectory is Open for a directory of a given file system.
func OpenDirectory(files vfs.FS, dir string) (Store, error) {
	if err := files.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("directory of cold objects: %w", err)
	}
	lock, err := files.Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s: each node needs one of its own", ErrInUse, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("lock directory of cold objects: %w", err)
	}
	b, err := dirstore.Open(dirstore.Options{FS: files, Dir: dir})
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return directory{b, lock}, nil
}

// directory is a store in a directory that this process has locked.
type directory struct {
	*dirstore.Store
	lock io.Closer
}

// Close implements Store. A lock that cannot be released is freed when the process exits.
func (d directory) Close() {
	d.Store.Close()
	_ = d.lock.Close()
}
