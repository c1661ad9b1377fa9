// Package coldstore names the object store that holds cold objects, and opens it.
//
// A Description is what the settings of a server, the flags of `ursula ctl` and the record
// of earlier stores in a data directory have in common. The package does not know what
// objects contain or who reads them.
package coldstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"ursula/core/objstore"
	"ursula/core/objstore/dirstore"
	"ursula/core/storage/vfs"
	"ursula/infra/aws/s3"
)

// Description says which store to open, and how to reach it.
type Description struct {
	URL string `json:"url"` // dir:PATH or s3://BUCKET/PREFIX
	S3
}

// S3 says how to reach a store that speaks S3. Credentials are those of the AWS SDK's default
// chain.
type S3 struct {
	Endpoint  string `json:"endpoint,omitempty"`   // URL of another store than AWS's
	Region    string `json:"region,omitempty"`     // "": the one of the environment
	KMSKey    string `json:"kms_key,omitempty"`    // "": as the bucket encrypts
	PathStyle bool   `json:"path_style,omitempty"` // ENDPOINT/BUCKET/KEY and not BUCKET.ENDPOINT/KEY
}

// String names the store for people.
func (d Description) String() string { return cmp.Or(d.URL, "the data directory") }

// Local names the directory within the data directory, for --cold and `ursula ctl cold purge`.
const Local = "local"

// Name returns the value of --cold that selects the store.
func (d Description) Name() string { return cmp.Or(d.URL, Local) }

// Shared says that all nodes of a cluster use the same store.
func (d Description) Shared() bool { return strings.HasPrefix(d.URL, "s3:") }

// Store is an open store. Close ends the use of what it holds open.
type Store interface {
	objstore.Conditional
	Close()
}

// ErrInUse says that another process uses the directory of a store.
var ErrInUse = errors.New("directory of cold objects is in use by another process")

// Validate says what is wrong with the URL, without opening anything.
func (d Description) Validate() error {
	_, _, err := d.parse()
	return err
}

// inS3 matches the names of a bucket and of a prefix in it.
const inS3 = `^s3://([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])((?:/[A-Za-z0-9_.-]+)*)/?$`

// parse returns the directory, or where the objects are in S3.
func (d Description) parse() (dir string, o s3.Options, err error) {
	if found := regexp.MustCompile(inS3).FindStringSubmatch(d.URL); found != nil {
		return "", s3.Options{
			Bucket: found[1], Prefix: strings.TrimPrefix(found[2], "/"),
			Endpoint: d.Endpoint, Region: d.Region, KMSKey: d.KMSKey, PathStyle: d.PathStyle,
		}, nil
	}
	dir, found := strings.CutPrefix(d.URL, "dir:")
	switch {
	case !found:
		return "", o, fmt.Errorf("%q is not a store such as s3://my-bucket/ursula or dir:/var/lib/ursula-cold", d.URL)
	case !filepath.IsAbs(dir):
		return "", o, fmt.Errorf("%q needs an absolute path, such as dir:/var/lib/ursula-cold: the server may be started elsewhere next time", d.URL)
	}
	return filepath.Clean(dir), o, nil
}

// Open opens a store. A directory is made if it is missing, and belongs to this process
// until Close. S3 gets no request yet.
func Open(ctx context.Context, d Description) (Store, error) {
	dir, inS3, err := d.parse()
	switch {
	case err != nil:
		return nil, err
	case dir == "":
		return s3.Open(ctx, inS3)
	}
	return openDirectory(vfs.OS{}, dir)
}

// lockName is no key of an object.
const lockName = ".lock"

// OpenForReading opens a store that others may use meanwhile. The caller writes nothing.
func OpenForReading(ctx context.Context, d Description) (Store, error) {
	dir, _, err := d.parse()
	if err != nil || dir == "" {
		return Open(ctx, d)
	}
	b, err := dirstore.Open(dirstore.Options{FS: vfs.OS{}, Dir: dir, Reading: true})
	return b, err
}

func openDirectory(files vfs.FS, dir string) (Store, error) {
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

// directory is a bucket in a directory that this process has locked.
type directory struct {
	*dirstore.Store
	lock io.Closer
}

// Close implements Store. A lock that cannot be given back ends with the process.
func (d directory) Close() {
	d.Store.Close()
	_ = d.lock.Close()
}
