// Package textfile reads text that people write: settings, policies, tokens, keys, PEM and JSON
// Lines.
//
// Editors and shells save the same text in different ways. This package turns all of them into
// UTF-8 with LF line endings and without byte order marks (BOM), so that no parser has to know
// about them:
//
//   - UTF-16 of either byte order is decoded, with or without a BOM.
//   - A BOM is removed from the start of every line, because concatenated files have one in the
//     middle.
//   - CRLF becomes LF.
//
// All other bytes pass unchanged, including those that are not valid UTF-8. Damaged UTF-16 is an
// error and is never replaced with U+FFFD. Line numbers stay the same. The package knows nothing
// about the syntax of the text.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

var errMixed = errors.New("the text mixes UTF-16 with another encoding, or is binary; save it as UTF-8")

// Decode returns the text of a whole file. It is stricter than NewReader: NUL bytes and mixed
// encodings are errors. In a file without any LF, CR ends the lines.
func Decode(raw []byte) ([]byte, error) {
	if detect(raw) != nil && hasASCIILine(raw) {
		return nil, errMixed
	}
	// A policy is decoded table by table, so a short text must not cost a whole buffer.
	in := bufio.NewReaderSize(bytes.NewReader(raw), min(len(raw)+1, bufferSize))
	text, err := io.ReadAll(&reader{in: in})
	if err != nil {
		return nil, err
	}
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return nil, fmt.Errorf("line %d has a NUL byte: %w", 1+bytes.Count(text[:at], []byte("\n")), errMixed)
	}
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, nil
}

// hasASCIILine reports whether UTF-16 text has a line in a one-byte encoding at its end or between
// other lines. Such a line would decode without an error, as Chinese characters.
func hasASCIILine(raw []byte) bool {
	// tail is what follows the last ASCII character in UTF-16.
	tail := raw[min(len(raw), (bytes.LastIndexByte(raw, 0)+2)&^1):]
	isLine := bytes.Contains(tail, []byte("\n")) || bytes.HasPrefix(tail, []byte("# "))
	// Kana are ASCII bytes too, but every second one is '0'.
	between := regexp.MustCompile(`\n[ -~]*[a-z]{3}[ -~]{12,}\r?\n`)
	return len(tail) >= 4 && isLine && utf8.Valid(tail) || between.Match(raw)
}

// EncodeLike encodes text, which is UTF-8 with LF, so that it can be appended to a file with the
// contents existing: in the encoding of that file, and with its line endings.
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
	switch c, size := utf8.DecodeRune(text[column-1:]); {
	case c == utf8.RuneError && size == 1:
		return " (the text is not UTF-8 here; save the file as UTF-8)"
	case c >= utf8.RuneSelf:
		return fmt.Sprintf(" (column %d has the character %#U; use plain spaces and quotes)", column, c)
	}
	return ""
}

// DecodeSecrets is Decode for files whose lines may be random bytes. It decodes only what is
// unmistakably text, in UTF-16 or with CR line endings, and returns everything else unchanged. Pass
// each line of the result to TrimLine.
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

// hasUTF16Word reports whether raw contains eight ASCII characters in UTF-16. In random bytes, the
// chance of that is below 2^-64 at each position.
func hasUTF16Word(raw []byte) bool {
	var runs [2]int // run lengths for even and odd positions
	for i := range len(raw) - 1 {
		runs[i%2]++
		if raw[i] < ' ' || raw[i] > '~' || raw[i+1] != 0 {
			runs[i%2] = 0
		}
		if runs[i%2] == 8 {
			return true
		}
	}
	return false
}

// TrimLine removes the white space around a line, and the BOMs before it. That includes a BOM that
// a program has read as Windows-1252 and saved again.
func TrimLine(line []byte) []byte {
	for {
		before := len(line)
		line = bytes.TrimPrefix(bytes.TrimPrefix(bytes.TrimSpace(line), []byte(bom)), []byte("ï»¿"))
		if len(line) == before {
			return line
		}
	}
}
