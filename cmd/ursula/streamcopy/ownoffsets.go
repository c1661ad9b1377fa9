package streamcopy

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
)

// ownOffset is a State message whose writer has set headers.offset. The content has the message without that.
type ownOffset struct {
	position int64
	message  []byte
}

// ownOffsets are in the order of their positions.
type ownOffsets []ownOffset

// from returns the messages from a position on.
func (o ownOffsets) from(position int64) ownOffsets {
	i, _ := slices.BinarySearchFunc(o, position, func(m ownOffset, p int64) int { return cmp.Compare(m.position, p) })
	return o[i:]
}

// before returns the messages before a position.
func (o ownOffsets) before(position int64) ownOffsets { return o[:len(o)-len(o.from(position))] }

// ownCheck compares the offsets that writers have set, for as long as neither server hides them behind its own.
type ownCheck struct {
	from          int64 // the first position that is compared
	hidden        bool
	written, read ownSum
}

// ownSum is a hash of ownOffsets.
type ownSum [sha256.Size]byte

func (s *ownSum) add(messages ownOffsets) {
	for _, m := range messages {
		*s = sha256.Sum256(fmt.Appendf(nil, "%s%d %s", s[:], m.position, m.message))
	}
}

func (c *ownCheck) differs() bool { return !c.hidden && c.written != c.read }
