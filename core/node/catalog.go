package node

import (
	"context"
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/node/replica"
	"ursula/core/stream"
)

// Catalog implements peerstore.Catalog: it reports which cold objects the local replicas refer to.
type Catalog struct{ Groups *replica.Set }

// Prefixes implements peerstore.Catalog.
func (c Catalog) Prefixes() (prefixes []string) {
	for _, g := range c.Groups.All() {
		prefixes = append(prefixes, coldobject.Prefix(g.ID))
	}
	return prefixes
}

// Named implements peerstore.Catalog. A shared object is named by its owner only.
func (c Catalog) Named(prefix string) (keys []string) {
	for _, g := range c.Groups.All() {
		if coldobject.Prefix(g.ID) != prefix {
			continue
		}
		var objects []uint64
		g.View(func(m *stream.Machine) { objects = m.Objects() })
		for _, object := range objects {
			if id := coldobject.Of(g.ID, object); id.Group == g.ID {
				keys = append(keys, id.Key())
			}
		}
	}
	return keys
}

// Needs reports whether a local replica refers to an object.
func (c Catalog) Needs(key string) (needed bool) {
	id, ok := coldobject.ParseKey(key)
	for _, g := range c.Groups.All() {
		if ok && !needed && g.ID >= id.Group {
			g.View(func(m *stream.Machine) { needed = m.Refers(id.In(g.ID)) })
		}
	}
	return needed
}

// Size returns the size of an object as it was written, or 0 if its owner's replica does not know
// it.
func (c Catalog) Size(key string) (size int64) {
	id, ok := coldobject.ParseKey(key)
	if g := c.Groups.Get(id.Group); ok && g != nil {
		g.View(func(m *stream.Machine) { size = m.ObjectSize(id.Object) })
	}
	return size
}

// Forgotten implements peerstore.Catalog. Object numbers only rise, and the state machine refuses a
// flush with an earlier one. So an unknown object that is not above the last number will never be
// referenced.
func (c Catalog) Forgotten(key string) (forgotten bool) {
	id, ok := coldobject.ParseKey(key)
	g := c.Groups.Get(id.Group)
	if !ok || g == nil {
		return false
	}
	g.View(func(m *stream.Machine) {
		forgotten = !m.KnowsObject(id.Object) && id.Object <= m.LastObject() && m.Err() == nil
	})
	return forgotten
}

// CatchUp returns nil once the replicas that refer to an object have applied all that was committed
// before the call. A replica that lags may still refer to an object that was rightly deleted.
func (c Catalog) CatchUp(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	id, ok := coldobject.ParseKey(key)
	for _, g := range c.Groups.All() {
		refers := false
		if ok && g.ID >= id.Group {
			g.View(func(m *stream.Machine) { refers = m.Refers(id.In(g.ID)) })
		}
		if !refers {
			continue
		}
		if err := g.Engine.Confirm(ctx); err != nil {
			return fmt.Errorf("group %d: %w", g.ID, err)
		}
	}
	return nil
}

// Verify implements peerstore.Catalog.
func (c Catalog) Verify(key string, content []byte) error {
	id, ok := coldobject.ParseKey(key)
	if !ok {
		return fmt.Errorf("%q is not the key of a cold object", key)
	}
	return coldobject.Verify(context.Background(), id, content)
}
