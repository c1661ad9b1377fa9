package textfile

import (
	"fmt"
	"strings"
)

// The limits of a message about a file, which may quote a value or a key of any length.
const (
	maxMessageLines = 200
	maxLineBytes    = 1000
)

// Abbreviate bounds a message about a file to 200 lines of about 1,000 bytes. A long line keeps its
// start and its end, which usually say where the mistake is and what is expected.
func Abbreviate(message string) string {
	var short strings.Builder
	lines := 0
	for line := range strings.Lines(message) {
		if lines == maxMessageLines {
			short.WriteString("[further lines omitted]")
			break
		}
		short.WriteString(abbreviateLine(line))
		lines++
	}
	return short.String()
}

func abbreviateLine(line string) string {
	if len(line) <= maxLineBytes {
		return line
	}
	start := strings.ToValidUTF8(line[:maxLineBytes/3], "")
	end := strings.ToValidUTF8(line[len(line)-maxLineBytes/3:], "")
	return fmt.Sprintf("%s[%d bytes omitted]%s", start, len(line)-len(start)-len(end), end)
}

// AbbreviateError applies Abbreviate to the message of err. It returns err itself if that is nil or
// short enough, and otherwise an error that wraps it.
func AbbreviateError(err error) error {
	if err == nil {
		return nil
	}
	message := err.Error()
	short := Abbreviate(message)
	if short == message {
		return err
	}
	return &abbreviatedError{message: short, cause: err}
}

type abbreviatedError struct {
	message string
	cause   error
}

func (e *abbreviatedError) Error() string { return e.message }

func (e *abbreviatedError) Unwrap() error { return e.cause }
