package objstore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

// Location names an object store and says how to reach it. Without a URL it is the directory
// inside a node's data directory.
type Location struct {
	URL string `json:"url"` // dir:PATH or s3://BUCKET/PREFIX
	S3
}

// S3 says how to reach a store that speaks S3. Credentials come from the AWS SDK's default chain.
type S3 struct {
	Endpoint string `json:"endpoint,omitempty"` // URL of a service other than AWS's
	Region   string `json:"region,omitempty"`   // "": from the environment
	KMSKey   string `json:"kms_key,omitempty"`  // "": the S3 bucket's default encryption
	// PathStyle selects ENDPOINT/BUCKET/KEY instead of BUCKET.ENDPOINT/KEY.
	PathStyle bool `json:"path_style,omitempty"`
}

// Local names the directory inside the data directory, for --cold and `ursula ctl cold purge`.
const Local = "local"

// String names the store in messages.
func (l Location) String() string { return cmp.Or(l.URL, "the data directory") }

// Name returns the value of --cold that selects the store.
func (l Location) Name() string { return cmp.Or(l.URL, Local) }

// Shared reports whether all nodes of a cluster can use the store.
func (l Location) Shared() bool { return strings.HasPrefix(l.URL, "s3:") }

// Validate checks the URL without opening anything.
func (l Location) Validate() error {
	_, _, err := l.Parse()
	return err
}

// s3URL matches the name of an S3 bucket and a prefix in it.
const s3URL = `^s3://([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])((?:/[A-Za-z0-9_.-]+)*)/?$`

// Parse returns the S3 bucket and the prefix in it, or no S3 bucket and the path of a directory.
func (l Location) Parse() (s3Bucket, path string, err error) {
	if found := regexp.MustCompile(s3URL).FindStringSubmatch(l.URL); found != nil {
		return found[1], strings.TrimPrefix(found[2], "/"), nil
	}
	dir, found := strings.CutPrefix(l.URL, "dir:")
	switch {
	case !found:
		return "", "", fmt.Errorf("%q is not a store such as s3://my-bucket/ursula or dir:/var/lib/ursula-cold", l.URL)
	case !filepath.IsAbs(dir):
		return "", "", fmt.Errorf("%q needs an absolute path, such as dir:/var/lib/ursula-cold: the server may be started elsewhere next time", l.URL)
	}
	return "", filepath.Clean(dir), nil
}

// Opened is a store that was opened by its Location, and must be closed.
type Opened interface {
	Conditional
	Close()
}

// VersionKeeper is a store that may keep old versions of the objects that are replaced or deleted.
type VersionKeeper interface {
	// KeepsVersions reports whether the store keeps them, or has done so and may still have some.
	// It writes an object under check/ and deletes it.
	KeepsVersions(ctx context.Context) (bool, error)
}
