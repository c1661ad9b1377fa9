package node

import (
	"context"
	"fmt"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore/peerstore"
	"ursula/core/stream"
)

var _ peerstore.Catalog = (*Node)(nil)

// Prefixes implements peerstore.Catalog.
func (n *Node) Prefixes() (prefixes []string) {
	for _, g := range n.replicas() {
		prefixes = append(prefixes, coldobject.Prefix(g.id))
	}
	return prefixes
}

// Named implements peerstore.Catalog.
func (n *Node) Named(prefix string) (keys []string) {
	for _, g := range n.replicas() {
		if coldobject.Prefix(g.id) != prefix {
			continue
		}
		g.engine.Replica().View(func(m *stream.Machine) {
			for _, object := range m.Objects() {
				if id := coldobject.Of(g.id, object); id.Group == g.id { // its lender names the others
					keys = append(keys, id.Key())
				}
			}
		})
	}
	return keys
}

// Forgotten implements peerstore.Catalog. The numbers of objects only rise: one
// that is not above the last and is not known counts for nothing, whatever is
// still on its way (stream.Machine's flush).
func (n *Node) Forgotten(key string) (forgotten bool) {
	id, ok := coldobject.ParseKey(key)
	g := n.replica(id.Group)
	if !ok || g == nil {
		return false
	}
	g.engine.Replica().View(func(m *stream.Machine) {
		forgotten = !m.KnowsObject(id.Object) && id.Object <= m.LastObject()
	})
	return forgotten
}

// Verify implements peerstore.Catalog.
func (n *Node) Verify(key string, content []byte) error {
	id, ok := coldobject.ParseKey(key)
	if !ok {
		return fmt.Errorf("%q is not the key of a cold object", key)
	}
	return coldobject.Verify(context.Background(), id, content)
}
