package signedurl

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"

	"ursula/core/base/textfile"
)

// utf16Word matches eight ASCII characters in UTF-16, which no random secret has.
const utf16Word = `([ -~]\x00){8}`

// ParseKeys parses a key file, which has one secret on each line. The bytes of a line, without the
// white space around them, are the secret: there is no hex or base64 decoding. Secrets may be
// binary, and so may begin like a byte order mark (BOM). A file is therefore decoded only if it has
// the BOM of UTF-16 and all its secrets are ASCII.
//
// The BOM of UTF-8 is not part of a secret. But an application's backend that reads the same file
// may sign with the BOM included. To accept such tokens, ParseKeys also returns the secret with its
// BOM as an extra key. That key is never used to sign.
func ParseKeys(raw []byte) (Keys, error) {
	hasLines := false
	if textfile.HasUTF16BOM(raw) {
		text, err := textfile.Decode(raw)
		if err == nil && hasOnlyASCIISecrets(text) {
			return parseLines(text)
		}
		hasLines = err == nil && bytes.Contains(text, []byte("\n"))
	}
	// Taken as binary, such a file would have other secrets than an editor shows, and its comments
	// would be secrets.
	if hasLines || regexp.MustCompile(utf16Word).Match(raw) {
		return nil, errors.New("the file is UTF-16 without a byte order mark, with secrets that are not ASCII, " +
			"damaged, or mixed with another encoding; save it as UTF-8")
	}
	if utf8.Valid(raw) && !bytes.Contains(raw, []byte("\n")) && bytes.Contains(bytes.TrimSpace(raw), []byte("\r")) {
		return nil, errors.New("the lines end in CR; save the file with LF or CRLF")
	}
	return parseLines(raw)
}

func parseLines(text []byte) (Keys, error) {
	var keys, marked Keys
	for i, line := range bytes.Split(text, []byte("\n")) {
		secret := secretOf(line)
		if len(secret) == 0 {
			continue
		}
		line = bytes.TrimSpace(line)
		hasBOM := len(line) > len(secret)
		switch {
		case bytes.HasPrefix(secret, []byte(misreadBOM)):
			return nil, fmt.Errorf("line %d begins with %q, a damaged byte order mark; remove it", i+1, misreadBOM)
		case hasBOM && !utf8.Valid(secret):
			return nil, fmt.Errorf("line %d has a byte order mark before a binary secret; remove the bytes EF BB BF", i+1)
		case len(secret) < minSecret:
			return nil, fmt.Errorf("line %d: secret %d has %d characters, want at least %d", i+1, len(keys)+1, len(secret), minSecret)
		}
		keys = append(keys, bytes.Clone(secret))
		if hasBOM {
			marked = append(marked, bytes.Clone(line))
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%w, want 1 to %d, each in a line", ErrNoSecret, maxSecrets)
	}
	if len(keys) > maxSecrets {
		return nil, fmt.Errorf("%d secrets, want 1 to %d, each in a line", len(keys), maxSecrets)
	}
	return append(keys, marked...), nil
}

// misreadBOM is a BOM that a program has read as Windows-1252. It would turn a comment into a
// secret.
const misreadBOM = "ï»¿"

// secretOf returns the secret of a line, which is empty for a comment.
func secretOf(line []byte) []byte {
	secret := bytes.TrimLeftFunc(bytes.TrimSpace(line), func(c rune) bool { return c == '\uFEFF' || unicode.IsSpace(c) })
	if isComment(secret) {
		return nil
	}
	return secret
}

// isComment reports whether a line begins with "#", ignoring white space and invisible characters
// such as the zero-width space. Such a line looks like a comment in an editor, so it must not
// become a secret.
func isComment(line []byte) bool {
	invisible := func(c rune) bool { return unicode.Is(unicode.Cf, c) || unicode.IsSpace(c) }
	return bytes.HasPrefix(bytes.TrimLeftFunc(line, invisible), []byte("#"))
}

func hasOnlyASCIISecrets(text []byte) bool {
	for line := range bytes.Lines(text) {
		if bytes.ContainsFunc(secretOf(line), func(c rune) bool { return c < ' ' || c > '~' }) {
			return false
		}
	}
	return true
}
