package s3

import (
	"context"
	"iter"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ursula/core/objstore"
)

// List implements objstore.Store, with one request for 1000 objects. It leaves out what
// others have put under the prefix and no key can name, such as the directories that
// S3's console makes.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if err := ctx.Err(); err != nil {
			yield(objstore.Object{}, err)
			return
		}
		pages := s3.NewListObjectsV2Paginator(b.client, &s3.ListObjectsV2Input{
			Bucket: &b.options.Bucket, Prefix: aws.String(b.prefix + prefix)})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield(objstore.Object{}, failed(ctx, "list", prefix, err))
				return
			}
			for _, found := range page.Contents {
				object := objstore.Object{Key: strings.TrimPrefix(*found.Key, b.prefix), Size: aws.ToInt64(found.Size)}
				if objstore.CheckKey(object.Key) == nil && !yield(object, nil) {
					return
				}
			}
		}
	}
}
