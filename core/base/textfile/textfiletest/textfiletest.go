// Package textfiletest encodes text in the ways that editors and shells save it.
package textfiletest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Variants returns text, which is UTF-8 with LF, in every supported encoding, by name.
func Variants(text string) map[string][]byte {
	variants := map[string][]byte{}
	for ending, lines := range map[string]string{"LF": text, "CRLF": strings.ReplaceAll(text, "\n", "\r\n")} {
		variants["UTF-8 "+ending] = []byte(lines)
		variants["UTF-8 "+ending+" BOM"] = []byte("\uFEFF" + lines)
		variants["UTF-16LE "+ending+" BOM"] = UTF16(binary.LittleEndian, "\uFEFF"+lines)
		variants["UTF-16BE "+ending+" BOM"] = UTF16(binary.BigEndian, "\uFEFF"+lines)
	}
	return variants
}

// UTF16 encodes text, and adds no byte order mark.
func UTF16(order binary.AppendByteOrder, text string) []byte {
	var raw []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		raw = order.AppendUint16(raw, unit)
	}
	return raw
}
