package node

import (
	"context"
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/node/replica"
	"ursula/core/stream"
)

// Catalog implements peerstore.Catalog: it tells which cold objects the local replicas refer to.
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
		g.View(func(m *stream.Machine) {
			for _, object := range m.Objects() {
				if id := coldobject.Of(g.ID, object); id.Group == g.ID {
					keys = append(keys, id.Key())
				}
			}
		})
	}
	return keys
}

// Forgotten implements peerstore.Catalog. Object numbers only rise, and the state machine refuses a flush with an earlier
// one. So an unknown object that is not above the last number will never be referenced.
func (c Catalog) Forgotten(key string) (forgotten bool) {
	id, ok := coldobject.ParseKey(key)
	g := c.Groups.Get(id.Group)
	if !ok || g == nil {
		return false
	}
	g.View(func(m *stream.Machine) {
		forgotten = !m.KnowsObject(id.Object) && id.Object <= m.LastObject()
	})
	return forgotten
}

// Verify implements peerstore.Catalog.
func (c Catalog) Verify(key string, content []byte) error {
	id, ok := coldobject.ParseKey(key)
	if !ok {
		return fmt.Errorf("%q is not the key of a cold object", key)
	}
	return coldobject.Verify(context.Background(), id, content)
}
