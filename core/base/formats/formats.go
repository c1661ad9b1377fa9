// Package formats distinguishes data written by a later release from damaged data.
//
// Repairs of damage are destructive: a partial restore, a new root, an empty disk. So a decoder
// that finds a higher version than it knows returns ErrNewer, and never an error that also means
// damage.
package formats

import (
	"errors"
	"fmt"
)

// ErrNewer means that data has the format of a later release.
var ErrNewer = errors.New("a newer release wrote it: upgrade this program")

// Check returns an error that wraps ErrNewer if version is above newest, the highest one that this
// build reads. what names the data.
func Check[V ~int | ~uint8 | ~uint16 | ~uint32 | ~uint64](what string, version, newest V) error {
	if version <= newest {
		return nil
	}
	return fmt.Errorf("%s has version %d, and this build reads up to %d; %w", what, version, newest, ErrNewer)
}
