package coldobject

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash"

	"ursula/core/objstore"
)

// Copy is a Source whose responses can be damaged while the stored object is intact, in a cache or in transit. A read
// of a Copy reports damage only after objstore.Confirm has confirmed it.
type Copy interface {
	Source
	// Forget evicts the object from any cache.
	Forget()
}

func damaged(err error) bool {
	_, ok := errors.AsType[*CorruptionError](err)
	return ok
}

// reread repeats a read that has found damage. The first read is not compared, so that intact reads compute no digest.
func reread[T any](src Copy, id ID, read func(Source) (T, error)) (result T, err error) {
	err = objstore.Confirm(id.Key(), func() ([]byte, bool, error) {
		src.Forget()
		responses := digested{src, sha256.New()}
		result, err = read(responses)
		return responses.digest.Sum(nil), damaged(err), err
	})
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
