package fold

import (
	"bytes"
	"encoding/json"
	"iter"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
	"unsafe"

	"ursula/core/stream/message"
)

type kind uint8

const (
	kindOther   kind = iota // no client applies it to a row that other messages have
	kindWrite               // insert, update or upsert
	kindDelete              // delete
	kindControl             // reset, snapshot-start or snapshot-end
	// kindIrregular has an unknown operation, or a key that is not a string; a client may take it
	// for a write.
	kindIrregular
)

const controlReset = "reset"

type rowID struct{ kind, key string }

// parsed is what a message means to a client. It points into the message.
type parsed struct {
	kind     kind
	namesRow bool // the message has an operation, a type and a key, of whatever kind
	row      rowID
	value    []byte
	control  string
}

// parse reads a message as JavaScript does: of several members with one name, the last counts.
func parse(text []byte) (p parsed) {
	var rowType, key, headers, operation, control []byte
	for name, value := range members(text) {
		switch name {
		case "type":
			rowType = value
		case "key":
			key = value
		case "value":
			p.value = value
		case "headers":
			headers = value
		}
	}
	for name, value := range members(headers) {
		switch name {
		case "operation":
			operation = value
		case "control":
			control = value
		}
	}
	if operation == nil {
		p.control = unquote(control)
		switch p.control {
		case controlReset, "snapshot-start", "snapshot-end":
			p.kind = kindControl
		}
		return p
	}
	p.namesRow = rowType != nil && key != nil
	if !isString(rowType) {
		return p
	}
	p.kind, p.row = kindIrregular, rowID{unquote(rowType), toString(key)}
	if !isString(key) {
		return p
	}
	switch unquote(operation) {
	case "insert", "update", "upsert":
		p.kind = kindWrite
	case "delete":
		p.kind = kindDelete
	}
	return p
}

// toString is JavaScript's String, with which StreamDB converts keys. A missing value is nil.
func toString(value []byte) string {
	switch {
	case value == nil:
		return "undefined"
	case isString(value):
		return unquote(value)
	case value[0] == '{':
		return "[object Object]"
	case value[0] == '[':
		return joinElements(value)
	}
	number, err := strconv.ParseFloat(string(value), 64)
	switch {
	case math.IsInf(number, 0):
		return strings.Replace(strconv.FormatFloat(number, 'g', -1, 64), "+", "", 1) + "inity"
	case err != nil:
		return string(value)
	case number == 0:
		return "0"
	}
	text, _ := json.Marshal(number) // json.Marshal formats numbers as ECMAScript does
	return string(text)
}

// joinElements converts an array. Nested arrays are joined by commas too, so the brackets can be
// ignored.
func joinElements(array []byte) string {
	var joined strings.Builder
	for at := 0; at < len(array); {
		end := at + 1
		switch array[at] {
		case '[', ']':
		case ',':
			joined.WriteByte(',')
		default:
			end = message.ValueEnd(array, at)
			if array[at] != 'n' { // null is empty here
				joined.WriteString(toString(array[at:end]))
			}
		}
		at = end
	}
	return joined.String()
}

// members iterates over the names and values of an object. It yields nothing for other values.
func members(object []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for m := range message.Members(object) {
			if !yield(unquote(object[m.Start:m.Value-1]), object[m.Value:m.End]) {
				return
			}
		}
	}
}

// fieldNames iterates over what a merge copies from a value: the members of an object, or the
// indexes of an array.
func fieldNames(value []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range members(value) {
			if !yield(name) {
				return
			}
		}
		for i := range arrayLength(value) {
			if !yield(strconv.Itoa(i)) {
				return
			}
		}
	}
}

// arrayLength returns 0 for a value that is not an array.
func arrayLength(value []byte) int {
	if len(value) <= len("[]") || value[0] != '[' {
		return 0
	}
	n, depth, quoted := 1, 0, false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[', c == '{':
			depth++
		case c == ']', c == '}':
			depth--
		case c == ',' && depth == 1:
			n++
		}
	}
	return n
}

func isString(value []byte) bool { return len(value) >= 2 && value[0] == '"' }

// unquote returns a text that is equal for two JSON strings exactly if JavaScript finds them equal,
// and "" for other values. Package json would give all unpaired surrogates the same character, and
// so merge different rows.
func unquote(value []byte) string {
	if !isString(value) {
		return ""
	}
	text := value[1 : len(value)-1]
	if bytes.IndexByte(text, '\\') < 0 {
		return unsafe.String(unsafe.SliceData(text), len(text))
	}
	out := make([]byte, 0, len(text))
	for len(text) > 0 {
		unit, isUnit := codeUnit(text)
		switch {
		case isUnit:
			text = text[unitBytes:]
			if low, ok := codeUnit(text); ok && utf16.DecodeRune(unit, low) != utf8.RuneError {
				unit, text = utf16.DecodeRune(unit, low), text[unitBytes:]
			}
			if utf16.IsSurrogate(unit) {
				out = append(out, 0xff, byte(unit>>8), byte(unit)) // 0xff never occurs in UTF-8
			} else {
				out = utf8.AppendRune(out, unit)
			}
		case text[0] == '\\' && len(text) > 1:
			c := text[1]
			if i := strings.IndexByte("bfnrt", c); i >= 0 {
				c = "\b\f\n\r\t"[i]
			}
			out, text = append(out, c), text[2:]
		default:
			out, text = append(out, text[0]), text[1:]
		}
	}
	return string(out)
}

const unitBytes = len(`\u0000`)

// codeUnit decodes the \u escape that text begins with, if it does.
func codeUnit(text []byte) (rune, bool) {
	if len(text) < unitBytes || text[0] != '\\' || text[1] != 'u' {
		return 0, false
	}
	unit, err := strconv.ParseUint(string(text[2:unitBytes]), 16, 16)
	return rune(unit), err == nil
}
