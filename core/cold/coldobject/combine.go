package coldobject

// Combine repairs content, a whole object, in place from other, a second copy of that object. It
// replaces each damaged part (the footer, the index, the block table or a block) with the
// corresponding bytes of other, if those pass their checksum.
func Combine(id ID, content, other []byte) {
	size := int64(len(content))
	if len(other) != len(content) || size < footerSize {
		return
	}
	repair := func(from, to int64, intact func(part []byte) bool) {
		if from < to && to <= size && !intact(content[from:to]) && intact(other[from:to]) {
			copy(content[from:to], other[from:to])
		}
	}
	end := size - footerSize
	repair(end, size, func(b []byte) bool { _, err := decodeFooter(b, id, size); return err == nil })
	f, err := decodeFooter(content[end:], id, size)
	if err != nil {
		return
	}
	end -= int64(f.index)
	repair(end, size-footerSize, func(b []byte) bool { return checksum(b) == f.indexSum })
	isBlock := func(block uint64) func([]byte) bool {
		return func(b []byte) bool {
			if len(b) < headerSize {
				return false
			}
			payload, err := openBlock(b, id, block, versionOf(b))
			return err == nil && headerSize+len(payload) == len(b)
		}
	}
	var l layout
	if f.version == versionZstd {
		repair(0, headerSize+tableFixed+2*int64(blocksOf(f.data)), isBlock(tableBlock))
		if l, err = decodeLayout(content, id); err != nil || !l.compressed() {
			return
		}
	}
	for block := range blocksOf(f.data) {
		from, length := l.storedRange(block*BlockSize, 1)
		repair(from, min(from+length, end), isBlock(block))
	}
}

// HasFooter reports whether content ends with the intact footer of the given object. A truncated
// copy does not.
func HasFooter(id ID, content []byte) bool {
	if len(content) < footerSize {
		return false
	}
	_, err := decodeFooter(content[len(content)-footerSize:], id, int64(len(content)))
	return err == nil
}
