package s3

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"ursula/core/objstore"
)

// Why a bucket has no View. Test with errors.Is.
var (
	// ErrUnversioned says that a bucket does not keep versions, or did not at the time.
	ErrUnversioned = errors.New("the S3 bucket has no versions of that time")
	// ErrFuture says that a time has not come yet.
	ErrFuture = errors.New("the time is in the future")
)

// nullVersion is the id of what is written while versioning is off or suspended. The next such
// write destroys it.
const nullVersion = "null"

// change is a version of an object, or a delete marker.
type change struct {
	id      string
	time    time.Time
	size    int64
	deletes bool
	latest  bool // this is the key's latest change
}

// Retry calls request until it succeeds or is not worth repeating, and returns its last error.
type Retry func(ctx context.Context, request func() error) error

// checkVersioning returns an error unless the bucket keeps versions, and its clock has reached a
// time.
func (b *Store) checkVersioning(ctx context.Context, at time.Time) error {
	out, err := inRegion(ctx, b, func(region option) (*s3.GetBucketVersioningOutput, error) {
		return b.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &b.options.Bucket}, region)
	})
	if unsupported(err) {
		return fmt.Errorf("%w: the store does not support versioning: %w", ErrUnversioned, err)
	}
	if err != nil {
		return translateError(ctx, "get the versioning of", b.options.Bucket, needs("s3:GetBucketVersioning", err))
	}
	now, dated := middleware.GetServerTime(out.ResultMetadata)
	switch {
	case out.Status == types.BucketVersioningStatusSuspended:
		return fmt.Errorf("%w: versioning is suspended. Enable it again, and choose a time before the suspension", ErrUnversioned)
	case out.Status != types.BucketVersioningStatusEnabled:
		return fmt.Errorf("%w: versioning was never enabled, so only a named backup has an earlier state", ErrUnversioned)
	case !dated:
		return errNoDate
	case at.After(now):
		return fmt.Errorf("%w: the store's clock shows %s", ErrFuture, now.UTC().Format(time.RFC3339))
	}
	return nil
}

// eachChange lists the versions and delete markers of the objects that List would show, with one
// request for 1000. The versions of a key come newest first, and so do its markers, but the SDK
// loses the order between the two.
func (b *Store) eachChange(ctx context.Context, retry Retry, prefix string, visit func(key string, c change)) error {
	in := &s3.ListObjectVersionsInput{Bucket: &b.options.Bucket, Prefix: aws.String(b.prefix + prefix)}
	for {
		var page *s3.ListObjectVersionsOutput
		err := retry(ctx, func() (err error) { page, err = b.listVersions(ctx, in); return err })
		if err != nil {
			return err
		}
		timeOf := clockOf(page)
		add := func(name string, c change) {
			if key := strings.TrimPrefix(name, b.prefix); objstore.CheckKey(key) == nil {
				c.time = timeOf(c)
				visit(key, c)
			}
		}
		for _, v := range page.Versions {
			add(*v.Key, change{id: *v.VersionId, time: *v.LastModified, size: aws.ToInt64(v.Size), latest: aws.ToBool(v.IsLatest)})
		}
		for _, m := range page.DeleteMarkers {
			add(*m.Key, change{id: *m.VersionId, time: *m.LastModified, deletes: true, latest: aws.ToBool(m.IsLatest)})
		}
		if !*page.IsTruncated {
			return nil
		}
		in.KeyMarker, in.VersionIdMarker = page.NextKeyMarker, page.NextVersionIdMarker
	}
}

func (b *Store) listVersions(ctx context.Context, in *s3.ListObjectVersionsInput) (*s3.ListObjectVersionsOutput, error) {
	page, err := inRegion(ctx, b, func(region option) (*s3.ListObjectVersionsOutput, error) {
		return b.client.ListObjectVersions(ctx, in, region)
	})
	if err == nil {
		err = checkVersions(in, page)
	}
	if err != nil {
		return nil, translateError(ctx, "list the versions in", b.String(), needs("s3:ListBucketVersions", err))
	}
	return page, nil
}

// clockOf returns how to tell when the changes of a page were made. In S3 that is their
// LastModified. versitygw gives a version the time at which it was replaced, and a marker that of
// the deleted object, but its ids have the right one.
func clockOf(page *s3.ListObjectVersionsOutput) func(change) time.Time {
	raw, ok := middleware.GetRawResponse(page.ResultMetadata).(*smithyhttp.Response)
	if ok && raw.Header.Get("Server") == "VERSITYGW" {
		return timeOfULID
	}
	return func(c change) time.Time { return c.time }
}

// timeOfULID returns the time in the id of a change, if that is a ULID: it begins with Unix
// milliseconds in base 32.
func timeOfULID(c change) time.Time {
	const digits, length, timeLength = "0123456789ABCDEFGHJKMNPQRSTVWXYZ", 26, 10
	if len(c.id) != length || strings.Trim(c.id, digits) != "" {
		return c.time
	}
	var milliseconds int64
	for _, digit := range c.id[:timeLength] {
		milliseconds = milliseconds<<5 | int64(strings.IndexRune(digits, digit))
	}
	return time.UnixMilli(milliseconds)
}
