package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ursula/core/base/pacer"
	"ursula/core/objstore"
)

// Put implements objstore.Store. An object of up to 5 GB takes one request.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	_, err := b.put(ctx, "put", key, parts, nil)
	return err
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (objstore.Version, error) {
	return b.put(ctx, "create", key, parts, func(in *s3.PutObjectInput) { in.IfNoneMatch = aws.String("*") }, noRetry)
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
	how ...option) (objstore.Version, error) {
	if err := check(ctx, key); err != nil {
		return "", err
	}
	in := &s3.PutObjectInput{Bucket: &b.options.Bucket, Key: aws.String(b.prefix + key)}
	if strings.HasSuffix(key, ".json") {
		// Terraform reads the agents' reports, but no object of a binary type.
		in.ContentType = aws.String("application/json")
	}
	if b.custom {
		in.ContentMD5 = contentMD5(pacer.From(ctx), parts)
		// The signature covers Content-MD5. Without TLS, the SDK would also hash the body with
		// SHA-256.
		how = append(how, s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	}
	if condition != nil {
		condition(in)
	}
	if b.options.KMSKey != "" {
		in.ServerSideEncryption, in.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, &b.options.KMSKey
		in.BucketKeyEnabled = aws.Bool(true) // otherwise every request also calls KMS
	}
	var out *s3.PutObjectOutput
	err := retryThrottled(ctx, func() (err error) {
		out, err = inRegion(ctx, b, func(region option) (*s3.PutObjectOutput, error) {
			body := join(parts)
			body.job = pacer.From(ctx)
			in.Body, in.ContentLength = body, &body.size
			return b.client.PutObject(ctx, in, append(how, region)...)
		})
		return err
	})
	if b.custom && unsupported(err) {
		return "", fmt.Errorf("%s %s: %w", op, key, objstore.Unavailable(fmt.Errorf("%w: %w", missingFeature(in), err)))
	}
	if err == nil {
		err = checkUpload(out)
	}
	if err != nil {
		return "", translateError(ctx, op, key, err)
	}
	return objstore.Version(aws.ToString(out.ETag)), nil
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	in := &s3.DeleteObjectInput{Bucket: &b.options.Bucket, Key: aws.String(b.prefix + key)}
	var out *s3.DeleteObjectOutput
	err := retryThrottled(ctx, func() (err error) {
		out, err = inRegion(ctx, b, func(region option) (*s3.DeleteObjectOutput, error) { return b.client.DeleteObject(ctx, in, region) })
		return err
	})
	if err == nil && (aws.ToBool(out.DeleteMarker) || isVersion(out.VersionId)) {
		b.versioned.Store(true)
	}
	switch {
	case code(err) == noSuchKey, err == nil && confirmsDeletion(out):
		return nil
	case err != nil:
		return translateError(ctx, "delete", key, err)
	}
	// A bare 200 comes from a proxy, or from an unusual store. Only a read can tell which.
	if _, err = b.Stat(ctx, key); errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return cmp.Or(err, translateError(ctx, "delete", key, fmt.Errorf("%w: the object is still there", errNotS3)))
}

// KeepsVersions implements objstore.VersionKeeper, without the permission to ask for the bucket's
// settings. A deletion leaves a marker if versioning is enabled, and also if it is suspended.
func (b *Store) KeepsVersions(ctx context.Context) (bool, error) {
	if b.versioned.Load() {
		return true, nil
	}
	retrying, scratch := &Retrying{Opened: b}, objstore.NewScratch()
	retrying.answered.Store(true)
	err := retrying.Put(ctx, scratch.Key(), []byte("versions"))
	if err == nil {
		err = retrying.Do(ctx, func() error { return scratch.Remove(ctx, b) })
	}
	return b.versioned.Load(), err
}

func isVersion(id *string) bool { return aws.ToString(id) != "" && *id != nullVersion }

// etagForm is how If-Match spells an ETag. HTTP demands quotes, but DigitalOcean Spaces and some
// versions of Ceph answer 412 unless they are left out. Another store might ignore a header
// without quotes and overwrite the object, so that form is used only after a probe.
type etagForm int32

const (
	untested etagForm = iota // sent with quotes
	quoted
	unquoted
)

// replace writes on If-Match, and learns the form that the store accepts.
func (b *Store) replace(ctx context.Context, key string, old objstore.Version, parts [][]byte) (objstore.Version, error) {
	form := etagForm(b.etags.Load())
	version, err := b.putIfMatch(ctx, key, old, form, parts)
	if form != untested || !b.custom {
		return version, err
	}
	if err == nil {
		b.etags.CompareAndSwap(int32(untested), int32(quoted))
	}
	if !errors.Is(err, objstore.ErrConflict) {
		return version, err
	}
	if current, failure := b.version(ctx, key); failure != nil {
		return "", failure
	} else if current != old {
		return "", err // a real conflict
	}
	if form, err = b.probeForm(ctx); err != nil {
		return "", fmt.Errorf("replace %s: %w", key, err)
	}
	b.etags.Store(int32(form))
	return b.putIfMatch(ctx, key, old, form, parts)
}

func (b *Store) putIfMatch(ctx context.Context, key string, old objstore.Version, form etagForm, parts [][]byte) (objstore.Version, error) {
	etag := string(old)
	if form == unquoted {
		etag = strings.Trim(etag, `"`)
	}
	if etag == "" { // the SDK would omit the header
		return "", fmt.Errorf("replace %s: no version is given: %w", key, objstore.ErrConflict)
	}
	return b.put(ctx, "replace", key, parts, func(in *s3.PutObjectInput) { in.IfMatch = &etag }, noRetry)
}

// version returns the current version of an object.
func (b *Store) version(ctx context.Context, key string) (objstore.Version, error) {
	out, err := b.getObject(ctx, key, nil)
	if err != nil {
		return "", translateError(ctx, "replace", key, err)
	}
	return objstore.Version(aws.ToString(out.ETag)), out.Body.Close()
}

// probeForm finds the form in which the store accepts the current ETag of a scratch object and
// rejects an outdated one.
func (b *Store) probeForm(ctx context.Context) (etagForm, error) {
	scratch := objstore.NewScratch()
	key := scratch.Key()
	defer func() { _ = scratch.Remove(context.WithoutCancel(ctx), b) }() // a leftover is harmless
	first, err := b.put(ctx, "put", key, [][]byte{[]byte("first")}, nil)
	if err != nil {
		return untested, err
	}
	for _, form := range []etagForm{quoted, unquoted} {
		if _, err := b.putIfMatch(ctx, key, first, form, [][]byte{[]byte("second")}); errors.Is(err, objstore.ErrConflict) {
			continue
		} else if err != nil {
			return untested, err
		}
		switch _, err := b.putIfMatch(ctx, key, first, form, [][]byte{[]byte("third")}); {
		case errors.Is(err, objstore.ErrConflict):
			return form, nil
		case err != nil:
			return untested, err
		}
		break
	}
	return untested, fmt.Errorf("%w: %w (If-Match works neither with nor without quotes)", objstore.ErrUnavailable, objstore.ErrUnconditional)
}
