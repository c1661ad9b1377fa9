package wake

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"

	"ursula/core/stream"
)

// A stream is finished when it is closed and nothing of it is pending. It needs no cursor then. The
// subscription replaces its link by a mark: one bit, addressed by the incarnation that the offset
// of its tail carries.
//
// A restore or a suspect start may reopen the stream. Bytes that are appended afterwards carry
// another incarnation, so the mark covers only the bytes that were acknowledged.

// BlockBits is the number of marks in a Block.
const BlockBits = 1024

// Mark is the address of a bit.
type Mark struct {
	Block uint64
	Bit   int
}

// hashedBlock is set in the number of a block that has one mark, of a stream whose offsets do not
// carry its own incarnation. These are not unique: migrated streams share theirs, a fork has its
// source's, and a renewal may give two streams the same.
const hashedBlock = 1 << 63

// MarkAt returns the mark for a stream's bytes up to a position. The streams that one group creates
// in a row share a block.
func MarkAt(info stream.Info, position uint64) Mark {
	incarnation := info.At(position).Incarnation
	if incarnation == info.ID {
		group, serial := info.ID%stream.MaxGroups, info.ID/stream.MaxGroups
		return Mark{Block: serial/BlockBits*stream.MaxGroups + group, Bit: int(serial % BlockBits)}
	}
	input := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, info.ID), incarnation)
	sum := sha256.Sum256(append(input, info.Name.Path()...))
	return Mark{Block: binary.BigEndian.Uint64(sum[:]) | hashedBlock}
}

// Marks yields the marks that a stream may have, each with the position up to which it covers the
// bytes, from the tail backwards. There is more than one only if the stream has grown after a
// restore or a suspect start.
func Marks(info stream.Info) iter.Seq2[Mark, uint64] {
	return func(yield func(Mark, uint64) bool) {
		if info.Tail == 0 && !info.Closed || !yield(MarkAt(info, info.Tail), info.Tail) {
			return
		}
		for p := info.History; p != nil && p.To > info.Base; p = p.Before {
			if p.To < info.Tail && !yield(MarkAt(info, p.To), p.To) {
				return
			}
		}
	}
}

// Finished reports whether a mark can replace the link. Explicit links stay, because the client
// asked for them by name.
func (v View) Finished() bool { return !v.Explicit && v.Info.Closed && !v.Pending() }

// Block is a bitmap of marks.
type Block [BlockBits / 8]byte

// Blocks is a set of marks. A missing block is empty.
type Blocks map[uint64]Block

// Has reports whether the set has a mark.
func (s Blocks) Has(m Mark) bool { return s[m.Block][m.Bit/8]&(1<<(m.Bit%8)) != 0 }

// Add adds a mark.
func (s Blocks) Add(m Mark) {
	block := s[m.Block]
	block[m.Bit/8] |= 1 << (m.Bit % 8)
	s[m.Block] = block
}

// Remove removes a mark, and its block with the last one.
func (s Blocks) Remove(m Mark) {
	block := s[m.Block]
	block[m.Bit/8] &^= 1 << (m.Bit % 8)
	s[m.Block] = block
	if block == (Block{}) {
		delete(s, m.Block)
	}
}

// Without returns the marks of b that are not in other.
func (b Block) Without(other Block) Block {
	for i := range b {
		b[i] &^= other[i]
	}
	return b
}

// Link returns the link of a stream that the pattern selects and that has none: after the bytes
// that a mark covers, or else at the beginning. needed is false if the stream is missing, empty or
// finished.
func (s Blocks) Link(path string, info stream.Info) (link Link, needed bool) {
	link = LinkAtBase(path, false, info)
	for mark, position := range Marks(info) {
		if s.Has(mark) {
			link.Acked = info.At(max(position, link.Acked.Position))
			link.CloseAcked = info.Closed && position == info.Tail
			return link, position < info.Tail
		}
	}
	return link, info.Tail > info.Base
}
