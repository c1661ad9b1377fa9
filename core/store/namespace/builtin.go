package namespace

import (
	"errors"

	"ursula/core/stream"
)

// The built-in bucket always exists and has no creation fences. It gets a metadata entry when its
// settings first change, and keeps it. Get and Refresh return it; List and the limit of MaxBuckets
// cover only the buckets that clients created.

// ErrBuiltIn refuses to delete the built-in bucket.
var ErrBuiltIn = errors.New("the built-in bucket cannot be deleted")

func isBuiltIn(e Entry) bool { return e.Key == keyPrefix+stream.DefaultBucket }
