package tomlfile

import (
	"bytes"
	"fmt"
)

const (
	// MaxItems limits the keys, tables and array items of a file.
	MaxItems = 500_000
	// tableItems is what a table counts, because a map takes much more memory than a value. Each
	// dot in a key makes a table.
	tableItems = 4
	// keyBytesPerItem makes an item count once more for each so many bytes of its full key, which
	// callers may copy for every item.
	keyBytesPerItem = 64

	maxDepth     = 32   // of arrays and inline tables
	maxKeyBytes  = 1024 // of a key together with the keys of the tables around it
	maxTableKeys = 500  // of one table
	maxHeaders   = 100  // different table headers; an array of tables repeats one
)

// scanner measures the structure of a text. It validates nothing, but agrees with go-toml on where
// strings and comments end, up to the first syntax error, at which go-toml stops.
type scanner struct {
	text     []byte
	at       int
	maxItems int

	items   int
	headers map[string]bool
	open    []container // the first is the table of the last header
}

// container is a table or an array that has not ended.
type container struct {
	isArray  bool
	keyBytes int // length of its full key

	// The other fields describe a table.
	keys    int
	inValue bool // the last key has ended
	lastKey int  // length of the last key
}

// checkLimits returns an *Error if a text exceeds a limit.
func checkLimits(text []byte, maxItems int) error {
	s := scanner{text: text, maxItems: maxItems, headers: map[string]bool{}, open: []container{{}}}
	for s.at < len(text) {
		start := s.at
		if err := s.step(); err != nil {
			return &Error{Line: 1 + bytes.Count(text[:start], []byte("\n")), Err: err}
		}
	}
	return nil
}

// step consumes a comment, a header, a string or a byte.
func (s *scanner) step() error {
	inner, atTop := &s.open[len(s.open)-1], len(s.open) == 1
	inKey := !inner.isArray && !inner.inValue
	c, length := s.text[s.at], tokenLength(s.text[s.at:])
	if c == '[' && atTop && inKey {
		return s.header()
	}
	s.at += length
	switch {
	case c == '#' || c == ' ' || c == '\t' || c == '\r':
	case c == '\n' && atTop, c == ',' && !inner.isArray:
		inner.inValue, inner.lastKey = false, 0
	case c == '[' || c == '{':
		return s.enter(c == '[')
	case (c == ']' || c == '}') && !atTop:
		s.open = s.open[:len(s.open)-1]
	case c == ',':
		return s.count(1)
	case c == '=' && inKey:
		return s.endKey(inner)
	case inKey:
		inner.lastKey += length
		if c == '.' {
			return s.count(tableItems)
		}
	}
	return nil
}

// header consumes [name] or [[name]], up to the first closing bracket.
func (s *scanner) header() error {
	start, parts := s.at, 1
	for s.at < len(s.text) && s.text[s.at] != ']' && s.text[s.at] != '\n' {
		if s.text[s.at] == '.' {
			parts++
		}
		s.at += tokenLength(s.text[s.at:])
	}
	name := bytes.Trim(s.text[start:s.at], "[ \t")
	s.open[0] = container{keyBytes: len(name), inValue: true}
	if err := s.count(parts * tableItems); err != nil {
		return err
	}
	s.headers[string(name)] = true
	if len(s.headers) > maxHeaders {
		return fmt.Errorf("the file has more than %d different table headers", maxHeaders)
	}
	return nil
}

func (s *scanner) endKey(table *container) error {
	table.inValue = true
	table.keys++
	if table.keys > maxTableKeys {
		return fmt.Errorf("a table has more than %d keys", maxTableKeys)
	}
	return s.count(1)
}

// enter begins an array, with its first item, or an inline table.
func (s *scanner) enter(isArray bool) error {
	if len(s.open) > maxDepth {
		return fmt.Errorf("arrays and tables are nested more than %d deep", maxDepth)
	}
	s.open = append(s.open, container{isArray: isArray, keyBytes: s.fullKeyBytes()})
	if !isArray {
		return s.count(tableItems)
	}
	return s.count(1)
}

func (s *scanner) fullKeyBytes() int {
	inner := s.open[len(s.open)-1]
	return inner.keyBytes + inner.lastKey
}

func (s *scanner) count(items int) error {
	keyBytes := s.fullKeyBytes()
	if keyBytes > maxKeyBytes {
		return fmt.Errorf("a key is longer than %d bytes, together with the keys of its tables", maxKeyBytes)
	}
	s.items += items + keyBytes/keyBytesPerItem
	if s.items > s.maxItems {
		return fmt.Errorf("the file has more than %d keys and array items, with a table counted as %d", s.maxItems, tableItems)
	}
	return nil
}

// tokenLength returns the length of the comment or string at the start of text, or else 1.
func tokenLength(text []byte) int {
	switch text[0] {
	case '"', '\'':
		return stringLength(text)
	case '#':
		comment, _, _ := bytes.Cut(text, []byte("\n"))
		return len(comment)
	}
	return 1
}

// stringLength returns the length of the string at the start of text, with its quotes.
func stringLength(text []byte) int {
	quote, delimiter := text[0], text[:1]
	multiline := len(text) >= 3 && text[1] == quote && text[2] == quote
	if multiline {
		delimiter = text[:3]
	}
	for i := len(delimiter); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote == '"':
			i++
		case text[i] == '\n' && !multiline:
			return i
		case bytes.HasPrefix(text[i:], delimiter):
			end := i + len(delimiter)
			// The content of a multiline string may end with quotes.
			for multiline && end < len(text) && text[end] == quote {
				end++
			}
			return end
		}
	}
	return len(text)
}
