package rootcheck

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// Depth is how much of each object a check reads.
type Depth int

// The depths of a check.
const (
	FirstByte Depth = iota // finds an object that is absent, empty or withheld
	Footer                 // also finds a truncated one
	Whole                  // verifies all checksums
)

// AtOnce returns how many objects are read concurrently. A whole one takes about 1 MiB of memory,
// and its index.
func (d Depth) AtOnce() int {
	if d == Whole {
		return 4
	}
	return 16
}

func (d Depth) read(ctx context.Context, store objstore.Store, key string) error {
	switch d {
	case FirstByte:
		return objcheck.Probe(ctx, store, key)
	case Footer:
		return objcheck.Footer(ctx, store, key)
	}
	_, _, err := objcheck.Whole(ctx, store, key)
	return err
}

// Fault is the failed read of an object. objcheck.Of classifies it.
type Fault struct {
	Key string
	Err error
}

func (f *Fault) Error() string { return f.Err.Error() }

// Unwrap returns Err.
func (f *Fault) Unwrap() error { return f.Err }

// IsFault reports whether the error of a read concerns only its object or document.
func IsFault(err error) bool {
	result := objcheck.Of(err)
	return result.Lost() || result == objcheck.Newer || objcheck.IsWithheld(err)
}

// Faults reads all the objects, and returns the faults in the order of the keys.
func Faults(ctx context.Context, store objstore.Store, keys []string, depth Depth) ([]*Fault, error) {
	return read(ctx, store, keys, depth, IsFault)
}

// Require reads objects until one fails for any reason. Its error is a *Fault, unless ctx has
// ended.
func Require(ctx context.Context, store objstore.Store, keys []string, depth Depth) error {
	_, err := read(ctx, store, keys, depth, func(error) bool { return false })
	return err
}

// read collects the failures that tolerate accepts, and stops at any other.
func read(
	ctx context.Context, store objstore.Store, keys []string, depth Depth, tolerate func(error) bool,
) ([]*Fault, error) {
	faults := make([]*Fault, len(keys))
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(depth.AtOnce())
	for i, key := range keys {
		if reading.Err() != nil {
			break
		}
		reads.Go(func() error {
			err := depth.read(reading, store, key)
			if err == nil {
				return nil
			}
			if faults[i] = (&Fault{key, err}); tolerate(err) {
				return nil
			}
			return faults[i]
		})
	}
	failure := reads.Wait()
	if err := cmp.Or(ctx.Err(), failure); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(faults, func(f *Fault) bool { return f == nil }), nil
}
