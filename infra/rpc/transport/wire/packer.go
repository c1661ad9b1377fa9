package wire

import "encoding/binary"

// These change no format. They weigh the bytes of BenchmarkBlocks against its time.
const (
	shortTableBits = 13
	longTableBits  = 15

	// hashedBytes is more than minCopy, because four hexadecimal digits soon recur by chance.
	hashedBytes = 6
	wordBytes   = 8  // what is loaded for a hash
	maxGap      = 12 // see resume
)

// packer is the sender's history.
type packer struct {
	history
	end int // of the block that is being packed

	// seen has the last position of each hash in its low bits, and further bits of that hash above
	// them. Those rule out most wrong positions without a look at the history, which is a cache
	// miss.
	seen      []uint32
	tableBits uint8
}

func newPacker(version byte) *packer {
	p := &packer{history: *newHistory(version), tableBits: shortTableBits}
	if p.window == longWindow {
		p.tableBits = longTableBits
	}
	p.seen = make([]uint32, 1<<p.tableBits)
	return p
}

// pack appends the sequences for plain, which has at most MaxPacked bytes, to out. They exceed it
// by at most the start of one sequence.
func (p *packer) pack(out, plain []byte) []byte {
	packed := p.appendSequences(out, plain)
	if len(packed)-len(out) > len(plain) {
		// Short copies from far away cost more than they save, and can exceed maxPackedBlock.
		return appendLiterals(packed[:len(out)], 0, plain)
	}
	return packed
}

// appendSequences adds plain to the history, and appends a sequence for each copy that it finds.
func (p *packer) appendSequences(out, plain []byte) []byte {
	b, done, distance := p.bytes, p.next, 0
	p.end = done + copy(b[done:], plain)
	for {
		from, at, found := p.resume(done, distance)
		if !found {
			from, at, found = p.search(done, distance)
		}
		if !found {
			break
		}
		for at > done && from > 0 && from != p.end && b[from-1] == b[at-1] {
			at, from = at-1, from-1
		}
		n, last := common(b[from:], b[at:p.end]), distance
		distance = p.wrap(at - from)
		out = p.appendSequence(out, b[done:at], n, distance, distance == last)
		done = at + n
	}
	if done < p.end {
		out = appendLiterals(out, 0, b[done:p.end])
	}
	p.advance(p.end)
	return out
}

// repeats reports whether a copy can write the minCopy bytes at a position. The receiver does not
// have the bytes from there to the end of the block yet.
func (p *packer) repeats(from, at int) bool {
	le := binary.LittleEndian
	return (from < at || from >= p.end) && le.Uint32(p.bytes[from:]) == le.Uint32(p.bytes[at:])
}

// resume looks for a copy with the last distance, at most maxGap bytes after start. An append
// differs from an earlier one in short fields, such as a number or a word, so most copies need no
// search.
func (p *packer) resume(start, distance int) (from, at int, found bool) {
	next := p.bytes[start:min(start+maxGap+minCopy, p.end)]
	earlier := p.bytes[p.wrap(start-distance):][:len(next)]
	equal := 0
	for i := range next {
		equal++
		if next[i] != earlier[i] {
			equal = 0
		}
		if equal == minCopy {
			at = start + i + 1 - minCopy
			from = p.wrap(at - distance)
			return from, at, p.repeats(from, at)
		}
	}
	return 0, 0, false
}

// search looks for a copy from anywhere, at every other position from start on. Its steps grow in
// data that does not repeat.
func (p *packer) search(start, distance int) (from, at int, found bool) {
	for at = start; at+wordBytes <= p.end; at += 2 + (at-start)>>4 {
		from = p.remember(at)
		if p.repeats(from, at) {
			// The next search for these bytes may begin a little later.
			for later := at + 1; later <= min(at+2, p.end-wordBytes); later++ {
				p.remember(later)
			}
			return from, at, true
		}
		from = p.wrap(at - distance)
		if p.repeats(from, at) {
			return from, at, true
		}
	}
	return 0, 0, false
}

// remember notes a position. It returns the last one that probably has the same hashedBytes, or
// else at itself.
func (p *packer) remember(at int) int {
	word := binary.LittleEndian.Uint64(p.bytes[at:]) << (8 * (wordBytes - hashedBytes))
	hash := word * 0x9e3779b97f4a7c15
	seen, tag := &p.seen[hash>>(64-p.tableBits)], uint32(hash>>16)&^(longWindow-1)
	last := *seen ^ tag
	*seen = tag | uint32(p.wrap(at))
	if last >= longWindow {
		return at
	}
	return int(last)
}
