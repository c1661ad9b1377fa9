package leader

import (
	"context"
	"errors"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// condition is the result of a check that a repair can act on.
type condition = objcheck.Result

const (
	intact  = objcheck.Intact
	missing = objcheck.Missing
	damaged = objcheck.Damaged
	// unreachable means that only a member which does not answer may have a good copy. A repair
	// does not wait for it, because a second proven copy does no harm.
	unreachable = objcheck.Unreachable
)

// readStep is how many bytes of an object's payload one request reads.
const readStep = 64 * coldobject.BlockSize

// stored reads one cold object past all caches.
type stored struct {
	source objstore.Source
	id     coldobject.ID
	blocks *coldobject.Reader
}

func (n *Node) open(key string) stored {
	id, _ := coldobject.ParseAnyKey(key)
	return stored{objstore.Source{Store: n.options.Objects, Key: key}, id, coldobject.NewReader()}
}

func (s stored) read(ctx context.Context, from, to uint64) ([][]byte, error) {
	return s.blocks.Read(objstore.ReadOnce(ctx), s.source, s.id, from, to-from, make([]byte, coldobject.Space(from, to-from)))
}

// eachReadable visits the parts of the payload's bytes [from, to) that pass their checksums, in
// order.
func (s stored) eachReadable(ctx context.Context, from, to uint64, visit func(at uint64, data []byte)) error {
	if to-from <= readStep {
		parts, err := s.read(ctx, from, to)
		for _, part := range parts {
			visit(from, part)
			from += uint64(len(part))
		}
		if !manifest.IsLost(err) {
			return err
		}
		if errors.Is(err, objstore.ErrNotFound) {
			return nil
		}
	}
	first, last := from/coldobject.BlockSize, (to-1)/coldobject.BlockSize
	if first == last {
		return nil
	}
	middle := (first + last + 1) / 2 * coldobject.BlockSize
	if err := s.eachReadable(ctx, from, middle, visit); err != nil {
		return err
	}
	return s.eachReadable(ctx, middle, to, visit)
}

// check reads a whole object. An error means that its condition is unknown.
func (n *Node) check(ctx context.Context, key string) (condition, error) {
	_, _, err := objcheck.Whole(ctx, n.options.Objects, key)
	return conditionAfter(err)
}

// probe checks only whether an object exists, on any member and in any store.
func (n *Node) probe(ctx context.Context, key string) (condition, error) {
	return conditionAfter(objcheck.Exists(ctx, n.options.Objects, key))
}

// conditionAfter returns the result of a check, or its error if that allows no repair.
func conditionAfter(err error) (condition, error) {
	if c := objcheck.Of(err); c.Lost() || errors.Is(err, objstore.ErrNoCopyInReach) {
		return c, nil
	}
	return intact, err
}
