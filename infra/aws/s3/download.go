package s3

import (
	"context"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Download writes an object to a writer. Unlike those of other methods, its key may be any that
// S3 allows: others than Ursula may have named the object.
func (b *Store) Download(ctx context.Context, key string, to io.Writer) error {
	full := b.prefix + key
	out, err := b.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.options.Bucket, Key: &full})
	if err != nil {
		return failed(ctx, "download", key, err)
	}
	defer out.Body.Close()
	if _, err := io.Copy(to, out.Body); err != nil {
		return failed(ctx, "download", key, err)
	}
	return nil
}
