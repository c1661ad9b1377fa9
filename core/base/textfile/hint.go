package textfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// Hint returns an addition to the message of a syntax error at a line and byte column of decoded text, both counted
// from 1. It names what an editor does not show there, such as a no-break space from a web page. It is usually empty.
func Hint(text []byte, line, column int) string {
	lines := bytes.Split(text, []byte("\n"))
	if line < 1 || line > len(lines) || column < 1 || column > len(lines[line-1]) {
		return ""
	}
	switch c, size := utf8.DecodeRune(lines[line-1][column-1:]); {
	case c == utf8.RuneError && size == 1:
		return " (the text is not UTF-8 here; save the file as UTF-8)"
	case c >= utf8.RuneSelf:
		return fmt.Sprintf(" (column %d has the character %#U; use plain spaces and quotes)", column, c)
	}
	return ""
}
