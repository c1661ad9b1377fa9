// Package ring keeps the newest bytes of one stream in memory.
//
// A Buffer owns a contiguous range [Start, End) of a stream as a list of chunks. Invariants: chunks
// are adjacent and in order; bytes that were handed out by Slice never change, because appends
// write only after a chunk's existing bytes; Start never decreases.
//
// The package knows nothing of durability. A Buffer is not safe for concurrent use, but the byte
// slices that it returns may be read concurrently.
package ring

// MaxChunk is the largest capacity, in bytes, that a chunk grows to by
// doubling. A single larger append still gets one chunk of exactly its size.
const MaxChunk = 64 << 10

// Buffer is a contiguous range of the newest bytes of a stream. The zero value
// is an empty buffer that starts at position 0.
type Buffer struct {
	start  uint64
	end    uint64
	size   int
	chunks []chunk
}

// New returns an empty buffer that starts at the given stream position.
func New(start uint64) Buffer { return Buffer{start: start, end: start} }

// Reset empties the buffer, and makes it start at the given stream position.
func (b *Buffer) Reset(start uint64) { *b = New(start) }

// Start is the stream position of the first byte held.
func (b *Buffer) Start() uint64 { return b.start }

// End is the stream position after the last byte held.
func (b *Buffer) End() uint64 { return b.end }

// Len is the number of stream bytes held.
func (b *Buffer) Len() int { return int(b.end - b.start) }

// Size returns the memory, in bytes, that the chunks and their record ends occupy. Memory budgets
// use this value.
func (b *Buffer) Size() int { return b.size }

// Append copies p to the end of the buffer, and returns the copy, which must not be modified. By
// default p is one record. To append several records, pass the end of each but the last in ends, in
// ascending order and relative to the start of p.
func (b *Buffer) Append(p []byte, ends ...uint64) []byte {
	last := b.last()
	if last == nil || cap(last.data)-len(last.data) < len(p) {
		last = b.grow(len(p))
	}
	before := last.size()
	stored := last.append(p, ends)
	b.size += last.size() - before
	b.end += uint64(len(p))
	return stored
}

// Slice appends to dst the parts that make up [from, to), clipped to what the
// buffer holds, and returns the extended dst. The parts share the buffer's
// memory and stay valid and unchanged for as long as they are referenced.
func (b *Buffer) Slice(dst [][]byte, from, to uint64) [][]byte {
	from, to = max(from, b.start), min(to, b.end)
	for i := b.find(from); i < len(b.chunks) && from < to; i++ {
		c := &b.chunks[i]
		part := c.data[from-c.start : min(to, c.end())-c.start]
		dst = append(dst, part[:len(part):len(part)])
		from += uint64(len(part))
	}
	return dst
}

// Blocks returns the large allocations that hold bytes of [from, to).
func (b *Buffer) Blocks(from, to uint64) (blocks []*Block) {
	for i := b.find(from); i < len(b.chunks) && b.chunks[i].start < to; i++ {
		if block := b.chunks[i].block; block != nil {
			blocks = append(blocks, block)
		}
	}
	return blocks
}

// Ends appends to dst the positions in (from, to] at which records end, and returns the extended
// dst.
func (b *Buffer) Ends(dst []uint64, from, to uint64) []uint64 {
	for i := b.find(from); i < len(b.chunks) && b.chunks[i].start < to; i++ {
		dst = b.chunks[i].appendEnds(dst, from, to)
	}
	return dst
}

// Drop discards the bytes before the given position, and returns the decrease of Size. Only whole
// chunks are freed, so some memory may stay in use until a later Drop passes the chunk's end.
func (b *Buffer) Drop(before uint64) int {
	before = min(before, b.end)
	if before <= b.start {
		return 0
	}
	n, freed := 0, 0
	for n < len(b.chunks) && b.chunks[n].end() <= before {
		freed += b.chunks[n].size()
		n++
	}
	b.chunks = append([]chunk(nil), b.chunks[n:]...)
	b.start = before
	b.size -= freed
	return freed
}

// Shrunk returns a buffer with the same content, in which each chunk that has
// much unused memory is replaced by a copy of exactly its size. It does not
// change b. As with Clone, only one of the two may be appended to.
func (b *Buffer) Shrunk() Buffer {
	shrunk := *b
	for i := range b.chunks {
		c := &b.chunks[i]
		if !c.sparse(b.start) {
			continue
		}
		if shrunk.size == b.size {
			// This is the first chunk to replace: shrunk still shares b's chunk list, so copy the
			// list.
			shrunk = b.Clone()
		}
		shrunk.chunks[i] = c.copyFrom(b.start)
		shrunk.size -= c.size() - shrunk.chunks[i].size()
	}
	return shrunk
}

// Clone returns a buffer with the same content. It copies no bytes, so the two buffers share the
// spare capacity of the last chunk. Only one of them may therefore be appended to. As long as that
// rule is kept, Append and Drop on one buffer do not change the content of the other.
func (b *Buffer) Clone() Buffer {
	c := *b
	c.chunks = append([]chunk(nil), b.chunks...)
	return c
}

func (b *Buffer) last() *chunk {
	if len(b.chunks) == 0 {
		return nil
	}
	return &b.chunks[len(b.chunks)-1]
}

// grow adds an empty chunk with room for n bytes. The first chunk fits exactly, so that a stream of
// one append wastes nothing; each later chunk doubles in size, up to MaxChunk.
func (b *Buffer) grow(n int) *chunk {
	want := n
	if last := b.last(); last != nil {
		want = max(n, min(2*cap(last.data), MaxChunk))
	}
	c := newChunk(b.end, want)
	b.size += c.size()
	b.chunks = append(b.chunks, c)
	return b.last()
}

// find returns the index of the first chunk that ends after the given stream position.
func (b *Buffer) find(offset uint64) int {
	lo, hi := 0, len(b.chunks)
	for lo < hi {
		mid := (lo + hi) / 2
		if b.chunks[mid].end() <= offset {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}
