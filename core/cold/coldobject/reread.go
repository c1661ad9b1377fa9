package coldobject

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash"

	"ursula/core/objstore"
)

// IsCorrupt reports whether an error wraps a CorruptionError.
func IsCorrupt(err error) bool {
	_, ok := errors.AsType[*CorruptionError](err)
	return ok
}

// ErrNoRange means that a cold object does not hold the requested range.
var ErrNoRange = errors.New("range is not in the object")

// suspect reports whether a read has found damage that may have arisen in a cache or in transit.
func suspect(src Source, err error) bool {
	_, inMemory := src.(Memory)
	return !inMemory && IsCorrupt(err)
}

// reread repeats a suspect read. The first read is not compared, so that intact reads compute no
// digest.
func reread[T any](ctx context.Context, src Source, id ID, read func(context.Context, Source) (T, error)) (result T, err error) {
	ctx, evict := objstore.WithEviction(ctx)
	err = objstore.Confirm(id.Key(), func() ([]byte, bool, error) {
		responses := digested{src, sha256.New()}
		result, err = read(objstore.Reread(ctx), responses)
		return responses.digest.Sum(nil), IsCorrupt(err), err
	})
	if err == nil {
		evict()
	}
	return result, err
}

// digested is a Source that adds its responses to a digest.
type digested struct {
	src    Source
	digest hash.Hash
}

// ReadAt implements Source.
func (d digested) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	n, err := d.src.ReadAt(ctx, dst, offset)
	d.digest.Write(dst[:n])
	return n, err
}
