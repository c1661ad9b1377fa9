package signedurl

import (
	"bytes"
	"errors"
	"slices"
)

const (
	minSecret  = 32 // bytes; the size of a SHA-256 hash
	maxSecrets = 8
)

// ErrNoSecret is the error of ParseKeys for a file with only comments and empty lines.
var ErrNoSecret = errors.New("0 secrets")

// Keys are the secrets of a key file. The first one signs; all are accepted for verification.
type Keys [][]byte

// Intersect returns the secrets that are in both k and other.
func (k Keys) Intersect(other Keys) Keys {
	return slices.DeleteFunc(slices.Clone(k), func(secret []byte) bool {
		return !slices.ContainsFunc(other, func(kept []byte) bool { return bytes.Equal(kept, secret) })
	})
}
