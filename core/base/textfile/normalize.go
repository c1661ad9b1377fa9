package textfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// normalizer checks decoded text, and removes its BOMs and the CR of each CRLF.
type normalizer struct {
	fromUTF16 bool
	line      int // lines that have ended
	column    int // bytes of the current line so far
}

// append adds the next piece of a text to dst, up to the first invalid line. A piece must not end
// inside a character or a CRLF.
func (n *normalizer) append(dst, piece []byte) ([]byte, error) {
	for line := range bytes.Lines(piece) {
		if n.column == 0 {
			line = bytes.TrimLeft(line, BOM)
		}
		if at, problem := n.firstInvalid(line); problem != "" {
			return dst, fmt.Errorf("line %d, column %d: %s; save the text as UTF-8", n.line+1, n.column+at+1, problem)
		}
		line, ends := bytes.CutSuffix(line, []byte("\n"))
		if ends {
			dst = append(append(dst, bytes.TrimSuffix(line, []byte("\r"))...), '\n')
			n.line, n.column = n.line+1, 0
		} else {
			dst = append(dst, line...)
			n.column += len(line)
		}
	}
	return dst, nil
}

// firstInvalid returns the offset of the first character that is not text, and why. The decoder
// writes U+FFFD for damaged UTF-16, and U+FFFE is a BOM of the other byte order.
func (n *normalizer) firstInvalid(line []byte) (at int, problem string) {
	for at < len(line) {
		c, size := utf8.DecodeRune(line[at:])
		switch {
		case c == 0:
			return at, "a NUL byte, as in binary data or in UTF-16 without a byte order mark at the start"
		case c == utf8.RuneError && size == 1:
			return at, fmt.Sprintf("the byte 0x%02X is not UTF-8", line[at])
		case n.fromUTF16 && (c == utf8.RuneError || c == '\uFFFE'):
			return at, "the UTF-16 is damaged, or has the replacement character U+FFFD"
		}
		at += size
	}
	return at, ""
}
