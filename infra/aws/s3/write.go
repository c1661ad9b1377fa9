package s3

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ursula/core/objstore"
)

// Put implements objstore.Store. An object of up to 5 GB takes one request.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	_, err := b.put(ctx, "put", key, parts, nil)
	return err
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return b.put(ctx, "create", key, parts, func(in *s3.PutObjectInput) { in.IfNoneMatch = aws.String("*") }, once)
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (objstore.Version, error) {
	version, err := b.replace(ctx, key, old, parts)
	if errors.Is(err, objstore.ErrNotFound) {
		err = fmt.Errorf("replace %s: it is gone: %w", key, objstore.ErrConflict)
	}
	return version, err
}

func (b *Store) put(ctx context.Context, op, key string, parts [][]byte, condition func(*s3.PutObjectInput),
	how ...func(*s3.Options)) (objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return "", err
	}
	in := &s3.PutObjectInput{Bucket: &b.options.Bucket, Key: aws.String(b.prefix + key)}
	if b.custom {
		in.ContentMD5 = contentMD5(parts)
	}
	if condition != nil {
		condition(in)
	}
	if b.options.KMSKey != "" {
		in.ServerSideEncryption, in.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, &b.options.KMSKey
		in.BucketKeyEnabled = aws.Bool(true) // or each request would be one to KMS, too
	}
	var out *s3.PutObjectOutput
	err := paced(ctx, func() (err error) {
		body := join(parts)
		in.Body, in.ContentLength = body, &body.size
		out, err = b.client.PutObject(ctx, in, how...)
		return err
	})
	if b.custom && unsupported(err) {
		return "", fmt.Errorf("%s %s: %w: %w: %w", op, key, objstore.ErrUnavailable, lacks(in), err)
	}
	if err != nil {
		return "", failed(ctx, op, key, err)
	}
	return objstore.Version(aws.ToString(out.ETag)), nil
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	err := paced(ctx, func() error {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.options.Bucket, Key: aws.String(b.prefix + key)})
		return err
	})
	if err != nil && code(err) != noSuchKey {
		return failed(ctx, "delete", key, err)
	}
	return nil
}
