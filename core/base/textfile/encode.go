package textfile

import (
	"bytes"
	"unicode/utf16"
)

// EncodeLike encodes text, which is UTF-8 with LF, so that it can be appended to a file with the contents existing:
// in the encoding of that file, and with its line endings.
func EncodeLike(existing, text []byte) []byte {
	order := detect(existing)
	encode := func(s []byte) []byte {
		if order == nil {
			return s
		}
		units := utf16.Encode(bytes.Runes(s))
		raw := make([]byte, 2*len(units))
		for i, unit := range units {
			order.PutUint16(raw[2*i:], unit)
		}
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
