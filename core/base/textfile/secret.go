package textfile

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// DecodeSecrets is Decode for files whose lines may be random bytes. It decodes only what is unmistakably text, in
// UTF-16 or with CR line endings, and returns everything else unchanged. Pass each line of the result to TrimLine.
func DecodeSecrets(raw []byte) ([]byte, error) {
	text, err := Decode(raw)
	unprintable := func(c rune) bool { return !unicode.IsPrint(c) && !unicode.IsSpace(c) }
	if hasUTF16Word(raw) || err == nil && detect(raw) != nil && bytes.Contains(text, []byte("\n")) && !bytes.ContainsFunc(text, unprintable) {
		return text, err
	}
	if err == nil && !bytes.Contains(raw, []byte("\n")) && utf8.Valid(raw) && !bytes.ContainsFunc(text, unprintable) {
		return bytes.ReplaceAll(raw, []byte("\r"), []byte("\n")), nil
	}
	return raw, nil
}

// hasUTF16Word reports whether raw contains eight ASCII characters in UTF-16. In random bytes, the chance of that
// is below 2^-64 at each position.
func hasUTF16Word(raw []byte) bool {
	var runs [2]int // for even and odd positions
	for i := range len(raw) - 1 {
		if runs[i%2]++; raw[i] < ' ' || raw[i] > '~' || raw[i+1] != 0 {
			runs[i%2] = 0
		}
		if runs[i%2] == 8 {
			return true
		}
	}
	return false
}

// TrimLine removes the white space around a line, and the BOMs before it. That includes a BOM that a program has read
// as Windows-1252 and saved again.
func TrimLine(line []byte) []byte {
	for {
		before := len(line)
		line = bytes.TrimPrefix(bytes.TrimPrefix(bytes.TrimSpace(line), []byte(bom)), []byte("ï»¿"))
		if len(line) == before {
			return line
		}
	}
}
