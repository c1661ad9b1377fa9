package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// errNotS3 is about a response with the status 200 that does not come from the store, such as the
// maintenance page of a proxy. The SDK takes it for a stored object, a completed upload or
// deletion, or an empty listing.
var errNotS3 = errors.New("the response is not that of an S3 store")

// checkObject returns an error unless a response has an object, and says how long that is. Without
// a length, a body that was cut short would pass for a truncated object.
func checkObject(out *s3.GetObjectOutput) error {
	switch {
	case strings.HasPrefix(aws.ToString(out.ContentType), "text/html"):
		return fmt.Errorf("%w: it is an HTML page", errNotS3)
	case out.ContentRange != nil:
		return nil
	case out.ContentLength == nil:
		return fmt.Errorf("%w: it has no Content-Length", errNotS3)
	case out.ETag == nil && out.LastModified == nil:
		return fmt.Errorf("%w: it has neither ETag nor Last-Modified", errNotS3)
	}
	return nil
}

// checkUpload returns an error unless a response confirms an upload. A store without ETags is left
// to objstore.CheckConditions.
func checkUpload(out *s3.PutObjectOutput) error {
	if id, _ := middleware.GetRequestIDMetadata(out.ResultMetadata); id == "" && out.ETag == nil {
		return fmt.Errorf("%w: it has neither an ETag nor a request ID", errNotS3)
	}
	return nil
}

// confirmsDeletion reports whether a response shows that the store has handled a deletion.
func confirmsDeletion(out *s3.DeleteObjectOutput) bool {
	id, _ := middleware.GetRequestIDMetadata(out.ResultMetadata)
	raw, ok := middleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response)
	return id != "" || ok && raw.StatusCode == http.StatusNoContent
}

// checkListing returns an error unless a response is a page of a listing that ends, or can be
// continued.
func checkListing(page *s3.ListObjectsV2Output) error {
	switch {
	case page.IsTruncated == nil && page.Name == nil && page.KeyCount == nil && len(page.Contents) == 0:
		return fmt.Errorf("%w: it has no listing", errNotS3)
	case aws.ToBool(page.IsTruncated) && aws.ToString(page.NextContinuationToken) == "":
		return fmt.Errorf("%w: the listing is truncated, and has no continuation token", errNotS3)
	}
	return nil
}

// checkVersions is checkListing for a page of versions.
func checkVersions(in *s3.ListObjectVersionsInput, page *s3.ListObjectVersionsOutput) error {
	if page.IsTruncated == nil {
		return fmt.Errorf("%w: it has no listing", errNotS3)
	}
	key, id := aws.ToString(page.NextKeyMarker), aws.ToString(page.NextVersionIdMarker)
	if *page.IsTruncated && (key == "" || key == aws.ToString(in.KeyMarker) && id == aws.ToString(in.VersionIdMarker)) {
		return fmt.Errorf("%w: the listing is truncated, and has no new marker", errNotS3)
	}
	complete := true
	for _, v := range page.Versions {
		complete = complete && v.Key != nil && aws.ToString(v.VersionId) != "" && v.LastModified != nil
	}
	for _, m := range page.DeleteMarkers {
		complete = complete && m.Key != nil && aws.ToString(m.VersionId) != "" && m.LastModified != nil
	}
	if !complete {
		return fmt.Errorf("%w: a version lacks its key, id or time", errNotS3)
	}
	return nil
}
