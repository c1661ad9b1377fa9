// Package textfile reads text that people write: settings, policies, tokens, keys, PEM and JSON Lines.
//
// Editors and shells save the same text in different ways. This package turns all of them into UTF-8 with LF line
// endings and without byte order marks (BOM), so that no parser has to know about them:
//
//   - UTF-16 of either byte order is decoded, with or without a BOM.
//   - A BOM is removed from the start of every line, because concatenated files have one in the middle.
//   - CRLF becomes LF.
//
// All other bytes pass unchanged, including those that are not valid UTF-8. Damaged UTF-16 is an error and is never
// replaced with U+FFFD. Line numbers stay the same. The package knows nothing about the syntax of the text.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"unicode/utf8"
)

var errMixed = errors.New("the text mixes UTF-16 with another encoding, or is binary; save it as UTF-8")

// Read returns the decoded text of a file. Its errors name the file.
func Read(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// Decode returns the text of a whole file. It is stricter than NewReader: NUL bytes and mixed encodings are errors.
// In a file without any LF, CR ends the lines.
func Decode(raw []byte) ([]byte, error) {
	if detect(raw) != nil && hasASCIILine(raw) {
		return nil, errMixed
	}
	text, err := io.ReadAll(NewReader(bytes.NewReader(raw)))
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

// hasASCIILine reports whether UTF-16 text has a line in a one-byte encoding at its end or between other lines. Such a
// line would decode without an error, as Chinese characters.
func hasASCIILine(raw []byte) bool {
	tail := raw[min(len(raw), (bytes.LastIndexByte(raw, 0)+2)&^1):] // after the last ASCII character in UTF-16
	isLine := bytes.Contains(tail, []byte("\n")) || bytes.HasPrefix(tail, []byte("# "))
	between := regexp.MustCompile(`\n[ -~]*[a-z]{3}[ -~]{12,}\r?\n`) // kana are ASCII bytes too, but every second one is '0'
	return len(tail) >= 4 && isLine && utf8.Valid(tail) || between.Match(raw)
}
