package leader

import (
	"context"
	"errors"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// condition is the state of a stored object.
type condition int

const (
	intact condition = iota
	missing
	damaged
	// unreachable means that only a member which does not answer may have a good copy. A repair
	// does not wait for it, because a second proven copy does no harm.
	unreachable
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

func (s stored) index(ctx context.Context) (*coldobject.Index, error) {
	objstore.Forget(s.source.Store, s.source.Key)
	object, err := s.source.Store.Stat(ctx, s.source.Key)
	if err != nil {
		return nil, err
	}
	return coldobject.ReadIndex(objstore.ReadOnce(ctx), s.source, s.id, object.Size)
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
		if !cold.IsLost(err) {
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
	objstore.Forget(n.options.Objects, key)
	_, err := cold.Damage{Key: key, Anywhere: true}.Check(ctx, n.options.Objects)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return missing, nil
	case errors.Is(err, objstore.ErrNoCopyInReach):
		return unreachable, nil
	case cold.IsLost(err):
		return damaged, nil
	}
	return intact, err
}

// probe checks only whether an object exists, on any member and in any store. A read would not do:
// a file that was removed stays readable while it is open.
func (n *Node) probe(ctx context.Context, key string) (condition, error) {
	objstore.Forget(n.options.Objects, key)
	object, err := n.options.Objects.Stat(ctx, key)
	if err == nil && object.Size == 0 { // another member may have a better copy
		object, err = n.options.Objects.Stat(objstore.Reread(ctx), key)
	}
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return missing, nil
	case errors.Is(err, objstore.ErrNoCopyInReach):
		return unreachable, nil
	case err == nil && object.Size == 0:
		return damaged, nil
	}
	return intact, err
}
