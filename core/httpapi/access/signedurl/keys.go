package signedurl

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"unicode"

	"ursula/core/base/textfile"
)

const (
	minSecret  = 32 // bytes; the size of a SHA-256 hash
	maxSecrets = 8
)

// ErrNoSecret is the error of ParseKeys for a file with only comments and empty lines.
var ErrNoSecret = errors.New("0 secrets")

// Keys are the secrets of a key file. The first one signs; all are accepted for verification.
type Keys [][]byte

// Intersect returns the secrets that are in both k and other.
func (k Keys) Intersect(other Keys) Keys {
	return slices.DeleteFunc(slices.Clone(k), func(secret []byte) bool {
		return !slices.ContainsFunc(other, func(kept []byte) bool { return bytes.Equal(kept, secret) })
	})
}

// ParseKeys parses a key file in any supported text encoding, with one secret on each line. The
// line's text is used as the secret, without hex or base64 decoding.
//
// A byte order mark (BOM) before a secret is not part of the secret. But earlier releases signed
// with the BOM included, and an application's backend that reads the same file may do so too. To
// accept such tokens, ParseKeys also returns the secret with its BOM as an extra key. That key is
// never used to sign.
func ParseKeys(raw []byte) (Keys, error) {
	text, err := textfile.DecodeSecrets(raw)
	if err != nil {
		return nil, err
	}
	var keys, marked Keys
	number := 0
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		number++
		secret := textfile.TrimLine(line)
		if len(secret) == 0 || isComment(secret) {
			continue
		}
		if len(secret) < minSecret {
			return nil, fmt.Errorf("line %d: secret %d has %d characters, want at least %d", number, len(keys)+1, len(secret), minSecret)
		}
		keys = append(keys, bytes.Clone(secret))
		if line = bytes.TrimSpace(line); len(line) > len(secret) {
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

// isComment reports whether a line begins with "#", ignoring white space and invisible characters
// such as the zero-width space. Such a line looks like a comment in an editor, so it must not
// become a secret.
func isComment(line []byte) bool {
	invisible := func(c rune) bool { return unicode.Is(unicode.Cf, c) || unicode.IsSpace(c) }
	return bytes.HasPrefix(bytes.TrimLeftFunc(line, invisible), []byte("#"))
}
