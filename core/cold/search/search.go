package search

import (
	"context"
	"errors"
)

// Search searches a list of places, in their order. Its methods may be called concurrently.
type Search struct{ places []Place }

// New returns a search that has read nothing yet.
func New(places ...Place) *Search { return &Search{places} }

// Find calls visit once for each want, in their order and one call at a time, with the parts that it has found: ascending,
// without overlaps, possibly with gaps or none. visit may keep them. An error of visit ends the search.
//
// Each call lists the places and may read all their indexes, so pass many wants at once. read gives a digest the stream's
// other bytes. If it is nil, these count only where the places have them.
func (s *Search) Find(ctx context.Context, wants []Want, read ReadFunc, visit func(want int, found []Found) error) error {
	return errors.ErrUnsupported
}

// SameObject reports whether the object under a key in a place, by its index in the list, is the one that a state of the
// origin refers to by that key. The key may be private. The caller must still verify the object's checksums.
func (s *Search) SameObject(ctx context.Context, place int, origin *Origin, key string) (bool, error) {
	return false, errors.ErrUnsupported
}
