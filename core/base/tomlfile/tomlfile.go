// Package tomlfile decodes TOML that people write, in bounded time and memory.
//
// go-toml alone does not: it recurses for each level of nesting, searches the keys of a table one
// by one, reads the whole text again for each unknown key, and panics on some input. This package
// checks limits before go-toml sees the text, and finds unknown keys itself. Newer versions and
// other libraries need the limits too: see docs/internals/dependencies.md.
package tomlfile

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ursula/core/base/textfile"
)

// Error is a mistake at a line of a file.
type Error struct {
	Line int
	Key  string // the dotted key; may be empty
	Err  error
	hint string // see textfile.Hint
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v%s", e.Line, e.WithoutLine(), e.hint) }

func (e *Error) Unwrap() error { return e.Err }

// WithoutLine returns the error without its position, for text that the user has not written.
func (e *Error) WithoutLine() error {
	if e.Key == "" {
		return e.Err
	}
	return fmt.Errorf("%s: %w", e.Key, e.Err)
}

// Decode decodes a file with up to MaxItems items, in any encoding that package textfile supports.
// It refuses keys for which into has no field. Most errors are of type *Error.
func Decode(raw []byte, into any) error {
	if len(raw) > textfile.MaxSize {
		return textfile.ErrTooLarge
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return err
	}
	err = Unmarshal(text, into, MaxItems)
	if err == nil {
		return checkKeys(text, reflect.TypeOf(into))
	}
	at, ok := errors.AsType[*toml.DecodeError](err)
	if !ok {
		return err
	}
	line, column := at.Position()
	return &Error{Line: line, Key: strings.Join(at.Key(), "."), Err: at, hint: textfile.Hint(text, line, column)}
}

// Unmarshal is toml.Unmarshal for a text within the limits, and with at most maxItems items.
func Unmarshal(text []byte, into any, maxItems int) (err error) {
	if err := checkLimits(text, maxItems); err != nil {
		return err
	}
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("a key or a value has a form that is not supported: %v", cause)
		}
	}()
	return toml.Unmarshal(text, into)
}
