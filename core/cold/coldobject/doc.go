// Package coldobject is the format of a cold object: ranges of many streams of one
// group, packed one after the other, with an index at the end.
//
// The bytes of all ranges form one logical sequence, cut into blocks of BlockSize.
// A small header with a version and a checksum stands before each block. The place of
// a logical offset follows from arithmetic, and a ranged read verifies what it got
// without the index. The index says which range of which stream lies where, and where
// its records end; a footer of fixed size verifies the index.
// docs/formats/cold-object.md has the byte tables.
//
// Invariants: an object never changes once it is written; every checksum covers the
// object's ID, so that bytes of another object never pass for this one's; a read
// returns verified bytes or a *CorruptionError.
//
// The package does not know object stores, only how to read at an offset. It does not
// know what records mean, who refers to an object, or when one is made.
package coldobject

// The limits of an object. A reader checks them before it allocates.
const (
	// BlockSize is how many payload bytes a block holds; only the last block
	// of an object may hold fewer.
	BlockSize = 64 << 10

	// MaxData bounds the payload of an object.
	MaxData = 1 << 30

	// MaxIndex bounds the encoded index.
	MaxIndex = 64 << 20

	// MaxRead bounds the bytes of one Read.
	MaxRead = 8 << 20

	// Version is the format that Build writes, and the only one that is read. Each
	// block carries it, and so does the footer. Every version keeps BlockSize and the
	// size of a block's header: a reader finds a block before it knows its version.
	Version = 2
)
