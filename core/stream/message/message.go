// Package message inspects and edits stored JSON messages without decoding them.
//
// Its input must be valid JSON without white space between tokens, as stream.FrameJSON produces it.
// Everything that it does not edit keeps its bytes, including the spelling of numbers and the order
// of keys.
package message

import (
	"bytes"
	"encoding/json"
	"iter"
)

// Member is a member of a JSON object, as positions in the object's text: the quoted name is
// [Start, Value-1), and the value is [Value, End).
type Member struct{ Start, Value, End int }

// Members iterates over the members of an object. It yields nothing for other values.
func Members(object []byte) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		if len(object) == 0 || object[0] != '{' {
			return
		}
		for at := 1; at < len(object) && object[at] == '"'; {
			m := Member{Start: at, Value: stringEnd(object, at) + 1}
			m.End = ValueEnd(object, m.Value)
			if m.End <= m.Value || !yield(m) {
				return
			}
			at = m.End + 1
		}
	}
}

// Is reports whether the member of an object has a name, however that is escaped.
func (m Member) Is(object []byte, name string) bool {
	quoted := object[m.Start : m.Value-1]
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1:len(quoted)-1]) == name
	}
	var decoded string
	return json.Unmarshal(quoted, &decoded) == nil && decoded == name
}

// Find returns the member of an object with a name. Of several, the last counts, as in JavaScript.
func Find(object []byte, name string) (found Member, ok bool) {
	for m := range Members(object) {
		if m.Is(object, name) {
			found, ok = m, true
		}
	}
	return found, ok
}

// stringEnd returns the position after the string that begins at a position.
func stringEnd(text []byte, at int) int {
	for at++; at < len(text); at++ {
		switch text[at] {
		case '\\':
			at++
		case '"':
			return at + 1
		}
	}
	return len(text)
}

// ValueEnd returns the position after the value of a member or an element, which begins at a
// position.
func ValueEnd(text []byte, at int) int {
	for depth := 0; at < len(text); {
		switch text[at] {
		case '"':
			at = stringEnd(text, at)
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth < 0 {
				return at
			}
		case ',':
			if depth == 0 {
				return at
			}
		}
		at++
	}
	return len(text)
}
