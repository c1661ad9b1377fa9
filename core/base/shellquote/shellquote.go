// Package shellquote quotes values for sh, bash and zsh. Every value in a command or flag that a
// message suggests goes through it, so that the suggestion can be pasted.
package shellquote

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"ursula/core/base/controls"
)

// Word returns a value as one word of a command. It adds quotes only if a shell needs them.
func Word(value string) string {
	// zsh replaces "=NAME" by the path of a program.
	if value == "" || value[0] == '=' || strings.ContainsFunc(value, isSpecial) {
		return Quote(value)
	}
	return value
}

// Join returns the command that consists of the given words.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Word(word)
	}
	return strings.Join(quoted, " ")
}

// Quote is like Word, but always adds quotes.
//
// Terminals and the console show control characters as escapes, which a shell would take literally
// between single quotes. A value with such characters therefore gets the form $'...' of
// POSIX.1-2024.
func Quote(value string) string {
	if !utf8.ValidString(value) || strings.ContainsFunc(value, controls.Is) {
		return dollarQuote(value)
	}
	return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
}

func isSpecial(r rune) bool {
	return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune("-_./:@,+=%", r)
}

// dollarQuote uses octal escapes, because a hexadecimal one may take in a digit that follows it.
func dollarQuote(value string) string {
	quoted := []byte("$'")
	for len(value) > 0 {
		r, size := utf8.DecodeRuneInString(value)
		// An interactive bash may lose track of the quotes at \', and then expand a "!".
		if r == utf8.RuneError || r == '\'' || r == '\\' || controls.Is(r) {
			for _, b := range []byte(value[:size]) {
				quoted = fmt.Appendf(quoted, `\%03o`, b)
			}
		} else {
			quoted = append(quoted, value[:size]...)
		}
		value = value[size:]
	}
	return string(quoted) + "'"
}
