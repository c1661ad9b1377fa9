package stream

import (
	"cmp"

	"github.com/tidwall/btree"
)

// sortedMap is the type of a field that holds a btree.Map. Use it through tree.
//
// The compiler instantiates the methods of a generic type again in each package that can reach the
// type, even through unexported fields. With fields of type btree.Map, every importer of this
// package took 1.5 s longer to compile. sortedMap has the same layout and no methods, and must not
// get any that mention btree.Map.
type sortedMap[K cmp.Ordered, V any] btree.Map[K, V]

// tree returns m as a btree.Map. The conversion costs nothing.
func tree[K cmp.Ordered, V any](m *sortedMap[K, V]) *btree.Map[K, V] { return (*btree.Map[K, V])(m) }

// copyTree returns a copy that shares its nodes with m until either is changed.
func copyTree[K cmp.Ordered, V any](m *sortedMap[K, V]) sortedMap[K, V] {
	return sortedMap[K, V](*tree(m).Copy())
}

// dropStaleValues makes the values that m no longer has unreachable from it, by copying all nodes.
//
// When btree splits a node, both halves keep using its array. If one half is later copied or grows,
// the other still keeps the whole array alive, with the values that the first half had then.
func dropStaleValues[K cmp.Ordered, V any](m *sortedMap[K, V]) {
	tree(m).Copy() // every node now counts as shared, so ScanMut copies it
	tree(m).ScanMut(func(K, V) bool { return true })
}
