package ring

import "sort"

// chunk is one allocation of adjacent stream bytes.
//
// The ends field holds the end of each record, relative to the chunk's start. It is nil if the
// chunk has exactly one record, which saves an allocation for streams with few appends.
type chunk struct {
	start uint64
	data  []byte
	ends  []uint32
	block *Block // the allocation of data; nil for a small chunk
}

func newChunk(start uint64, capacity int) chunk {
	data, block := allocate(capacity)
	return chunk{start: start, data: data, block: block}
}

func (c *chunk) end() uint64 { return c.start + uint64(len(c.data)) }

// size is the memory that the chunk occupies, in bytes.
func (c *chunk) size() int { return cap(c.data) + 4*cap(c.ends) }

// sparse reports whether more than an eighth of the chunk's capacity is unused, which makes it
// worth copying to a smaller chunk. from is the stream position of the first byte that the ring
// still holds. The chunk's bytes before that position were dropped, and count as unused.
func (c *chunk) sparse(from uint64) bool {
	used := int(c.end() - max(from, c.start))
	return cap(c.data)-used > cap(c.data)/8
}

// copyFrom returns a new chunk with the bytes of c from the given stream position on. The new chunk
// has no spare capacity.
func (c *chunk) copyFrom(from uint64) chunk {
	skip := uint32(max(from, c.start) - c.start)
	tight := newChunk(c.start+uint64(skip), len(c.data)-int(skip))
	tight.data = append(tight.data, c.data[skip:]...)
	first := sort.Search(len(c.ends), func(i int) bool { return c.ends[i] > skip })
	if ends := c.ends[first:]; len(ends) > 1 {
		tight.ends = make([]uint32, len(ends))
		for i, end := range ends {
			tight.ends[i] = end - skip
		}
	}
	return tight
}

func (c *chunk) append(p []byte, ends []uint64) []byte {
	from := len(c.data)
	if from > 0 || len(ends) > 0 {
		if from > 0 && c.ends == nil {
			c.ends = append(c.ends, uint32(from))
		}
		for _, end := range ends {
			c.ends = append(c.ends, uint32(uint64(from)+end))
		}
		c.ends = append(c.ends, uint32(from+len(p)))
	}
	c.data = append(c.data, p...)
	return c.data[from:len(c.data):len(c.data)]
}

func (c *chunk) appendEnds(dst []uint64, from, to uint64) []uint64 {
	if c.ends == nil {
		return appendWithin(dst, c.end(), from, to)
	}
	first := sort.Search(len(c.ends), func(i int) bool { return c.start+uint64(c.ends[i]) > from })
	for _, e := range c.ends[first:] {
		if c.start+uint64(e) > to {
			break
		}
		dst = append(dst, c.start+uint64(e))
	}
	return dst
}

func appendWithin(dst []uint64, end, from, to uint64) []uint64 {
	if end > from && end <= to {
		return append(dst, end)
	}
	return dst
}
