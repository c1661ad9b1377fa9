package streamappend

import (
	"errors"
	"fmt"
)

var errNotOneValue = errors.New("is not one JSON value")

// longLine collects a JSON line that is too long for memory. The server validates it as an element
// of an array, so longLine only makes sure that it is not several elements.
type longLine struct {
	number int
	text   spool

	hasValue          bool
	depth             int
	inString, escaped bool
}

func (l *longLine) add(piece []byte) error {
	for _, c := range piece {
		if !l.scan(c) {
			return fmt.Errorf("line %d %w", l.number, errNotOneValue)
		}
	}
	if err := l.text.add(piece); err != nil {
		return fmt.Errorf("line %d cannot be kept in a temporary file: %w", l.number, err)
	}
	return nil
}

// scan reports whether the line may go on with c.
func (l *longLine) scan(c byte) bool {
	isSpace := c == ' ' || c == '\t' || c == '\r' || c == '\n'
	l.hasValue = l.hasValue || !isSpace
	switch {
	case c < ' ' && !isSpace:
		return false
	case l.escaped:
		l.escaped = false
	case l.inString:
		l.inString, l.escaped = c != '"', c == '\\'
	case c == '"':
		l.inString = true
	case c == '[' || c == '{':
		l.depth++
	case c == ']' || c == '}':
		l.depth--
	case c == ',':
		return l.depth > 0
	}
	return l.depth >= 0
}

// end returns the message, which is empty if the line is blank.
func (l *longLine) end() (item, error) {
	switch {
	case l.depth > 0 || l.inString:
		return item{}, unfinishedLine{fmt.Errorf("line %d %w", l.number, errNotOneValue)}
	case !l.hasValue:
		return item{}, nil
	}
	return item{line: l.number, long: &l.text}, nil
}
