package objstore

import "context"

// Copies is a Bucket that may answer from copies of its objects, which can be damaged while
// the objects are not.
type Copies interface {
	Store
	// Forget drops the copies of an object.
	Forget(key string)
	// Ahead says that a range of an object will be read soon, so that copies may be made of
	// it. It does not wait.
	Ahead(ctx context.Context, key string, offset, length int64)
}

// Source reads one object of a bucket.
type Source struct {
	Bucket Store
	Key    string
}

// ReadAt is the Get of the bucket.
func (s Source) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	return s.Bucket.Get(ctx, s.Key, dst, offset)
}

// Ahead says that a range will be read soon.
func (s Source) Ahead(ctx context.Context, offset, length int64) {
	if copies, ok := s.Bucket.(Copies); ok {
		copies.Ahead(ctx, s.Key, offset, length)
	}
}

// Forget is for those who find damage. It reports whether it makes sense to read again:
// the damage may have been that of a copy, which is dropped.
func (s Source) Forget() bool {
	copies, ok := s.Bucket.(Copies)
	if ok {
		copies.Forget(s.Key)
	}
	return ok
}
