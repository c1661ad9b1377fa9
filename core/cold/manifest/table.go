package manifest

import "sort"

// Table says where the blocks of a table lie.
type Table struct {
	Blocks []Block // in the order of names
}

// Block is a part of a table, in a cold object of the group.
type Block struct {
	First  string // no name in the block is before it, and all names of earlier blocks are
	Object uint64 // number of the object
	Offset uint64 // in the object's logical sequence
	Length uint32 // bytes, at least 1
}

// precedes reports whether the other block lies behind this one in the same object.
func (b Block) precedes(other Block) bool {
	return b.Object == other.Object && b.Offset+uint64(b.Length) == other.Offset
}

// Place moves a table that TableWriter has made to where its bytes lie in an object.
func (t *Table) Place(object, offset uint64) {
	for i := range t.Blocks {
		t.Blocks[i].Object = object
		t.Blocks[i].Offset += offset
	}
}

// find returns the only block that may have a name.
func (t *Table) find(name string) (Block, bool) {
	after := sort.Search(len(t.Blocks), func(i int) bool { return t.Blocks[i].First > name })
	if after == 0 {
		return Block{}, false
	}
	return t.Blocks[after-1], true
}
