// Package textfile reads text that people write: settings, policies, tokens, PEM and JSON Lines.
//
// Text is UTF-8, unless it begins with the byte order mark (BOM) of UTF-16. This package returns it
// as UTF-8, with the same line numbers:
//
//   - A BOM is removed from the start of every line, because concatenated files have one in the
//     middle.
//   - CRLF becomes LF.
//   - Invalid UTF-8, damaged UTF-16 and NUL bytes are errors that name the line and column.
//
// The package knows nothing about the syntax of the text.
package textfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is the byte order mark in UTF-8.
const BOM = "\uFEFF"

// The byte order marks of UTF-16.
const (
	littleEndianBOM = "\xFF\xFE"
	bigEndianBOM    = "\xFE\xFF"
)

// HasUTF16BOM reports whether raw begins with a byte order mark of UTF-16.
func HasUTF16BOM(raw []byte) bool {
	return bytes.HasPrefix(raw, []byte(littleEndianBOM)) || bytes.HasPrefix(raw, []byte(bigEndianBOM))
}

// Decode returns the text of a whole file. In a file without any LF, CR ends the lines.
func Decode(raw []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	if err != nil {
		return nil, err
	}
	lines := normalizer{fromUTF16: HasUTF16BOM(raw)}
	text, err = lines.append(make([]byte, 0, len(text)), text)
	if err != nil {
		return nil, err
	}
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, nil
}

// EncodeLike encodes text, which is UTF-8 with LF, so that it can be appended to a file with the
// contents existing: in the encoding of that file, and with its line endings.
func EncodeLike(existing, text []byte) []byte {
	encode := func(s []byte) []byte {
		if !HasUTF16BOM(existing) {
			return s
		}
		order := unicode.BigEndian
		if bytes.HasPrefix(existing, []byte(littleEndianBOM)) {
			order = unicode.LittleEndian
		}
		raw, _ := unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().Bytes(s) // never fails
		return raw
	}
	lf, cr, crlf := []byte("\n"), []byte("\r"), []byte("\r\n")
	switch {
	case bytes.Contains(existing, encode(crlf)):
		text = bytes.ReplaceAll(text, lf, crlf)
	case bytes.Contains(existing, encode(cr)) && !bytes.Contains(existing, encode(lf)):
		text = bytes.ReplaceAll(text, lf, cr)
	}
	return encode(text)
}

// Hint returns an addition to the message of a syntax error at a line and byte column of decoded
// text, both counted from 1. It names what an editor does not show there, such as a no-break space
// from a web page. It is usually empty.
func Hint(text []byte, line, column int) string {
	for range line - 1 {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	text, _, _ = bytes.Cut(text, []byte("\n"))
	if line < 1 || column < 1 || column > len(text) {
		return ""
	}
	if c, _ := utf8.DecodeRune(text[column-1:]); c >= utf8.RuneSelf {
		return fmt.Sprintf(" (column %d has the character %#U; use plain spaces and quotes)", column, c)
	}
	return ""
}
