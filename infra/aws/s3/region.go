package s3

import (
	"context"
	"errors"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// option changes the SDK's settings for one request.
type option = func(*s3.Options)

// inRegion sends a request to the region of the bucket. If S3 answers that the bucket is in another
// one, the request has had no effect. It is then sent there, and so are all later ones. The SDK
// derives the host from the region: an address in a response is never used.
func inRegion[T any](ctx context.Context, b *Store, send func(region option) (T, error)) (T, error) {
	assumed := *b.region.Load()
	out, err := send(withRegion(assumed))
	if !misdirected(err) {
		return out, err
	}
	actual := regionIn(err)
	if actual == "" {
		actual = b.askRegion(ctx)
	}
	if actual == assumed || !smithyhttp.ValidHostLabel(actual) {
		return out, err
	}
	b.region.Store(&actual)
	return send(withRegion(actual))
}

func withRegion(name string) option { return func(o *s3.Options) { o.Region = name } }

// misdirected reports whether a request was refused because of its region.
func misdirected(err error) bool {
	switch code(err) {
	case "PermanentRedirect", "TemporaryRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return true
	}
	return false
}

// regionIn returns the region that a refusal names, or "".
func regionIn(err error) string {
	var refusal *smithyhttp.ResponseError
	if !errors.As(err, &refusal) {
		return ""
	}
	return refusal.Response.Header.Get("X-Amz-Bucket-Region")
}

// askRegion returns the region of the bucket, or "". HeadBucket names it even when it is refused.
func (b *Store) askRegion(ctx context.Context) string {
	out, err := b.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &b.options.Bucket})
	if err != nil {
		return regionIn(err)
	}
	return aws.ToString(out.BucketRegion)
}
