package objstore

import (
	"crypto/sha256"
	"fmt"
)

// confirmReads is the most reads that Confirm makes.
const confirmReads = 4

// Confirm distinguishes what is stored under key from a response that was damaged in transit. It
// calls read until the response is not suspect or equals the previous one, and returns that call's
// error. A response is suspect if it fails verification, or cannot be verified. If the responses
// keep differing, the error wraps only ErrUnavailable.
//
// The reads must not be served from a cache: see Reread.
func Confirm(key string, read func() (response []byte, suspect bool, err error)) error {
	var previous [sha256.Size]byte
	for range confirmReads {
		response, suspect, err := read()
		if !suspect {
			return err
		}
		sum := sha256.Sum256(response)
		if sum == previous {
			return err
		}
		previous = sum
	}
	return fmt.Errorf("%w: %d reads of %s returned different bytes", ErrUnavailable, confirmReads, key)
}
