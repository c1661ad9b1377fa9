// Package controls shows control characters as escapes. Stream data, names and server messages are
// written by other people: a terminal would obey their escape sequences, and a bidirectional
// override would reorder the text around them. Letters of every script stay as they are.
//
// control/console/assets/controls.js applies the same rule in the browser.
package controls

import (
	"strconv"
	"unicode"
	"unicode/utf8"
)

// Escape replaces control characters, bidirectional controls and invalid UTF-8 with Go escapes such
// as \x1b and \u202e. Tabs and line ends (LF and CRLF) stay.
func Escape(text string) string {
	escaped, _ := AppendEscaped(nil, []byte(text), true)
	return string(escaped)
}

// AppendEscaped appends the result of Escape to dst. Unless last is set, it leaves a suffix of text
// whose meaning depends on the following bytes.
func AppendEscaped(dst, text []byte, last bool) (escaped, rest []byte) {
	for len(text) > 0 {
		if !last && (!utf8.FullRune(text) || string(text) == "\r") {
			break
		}
		r, size := utf8.DecodeRune(text)
		switch {
		case r == '\n', r == '\t', r == '\r' && len(text) > 1 && text[1] == '\n':
			dst = append(dst, text[0])
		case r == utf8.RuneError && size == 1, Is(r):
			quoted := strconv.QuoteToASCII(string(text[:size]))
			dst = append(dst, quoted[1:len(quoted)-1]...)
		default:
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst, text
}

// Is reports whether r is a control character, a bidirectional control, or a separator of lines or
// paragraphs.
func Is(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
