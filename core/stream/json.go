package stream

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

// Errors of FrameJSON.
var (
	ErrJSON       = errors.New("body is not valid JSON")
	ErrDeepJSON   = fmt.Errorf("JSON is nested deeper than %d levels", MaxJSONDepth)
	ErrEmptyArray = errors.New("body is an empty JSON array")
)

// messageEnd follows every stored message. FrameJSON removes all other newlines, so message
// boundaries can be found by searching for a newline. The comma makes it cheap to turn a page of
// messages into a JSON array.
const messageEnd = ",\n"

// MaxJSONDepth limits how deeply arrays and objects may nest, because the parsers of some clients
// reject deeper nesting. A page of messages is sent as a JSON array, and that array counts as one
// level.
const MaxJSONDepth = 512

// FrameJSON appends the stored form of a JSON body to dst: each message followed by ",\n". If the
// body is an array, each element is one message, even an element that is itself an array
// (PROTOCOL.md 9.1.2). White space between tokens is removed. Everything else is preserved,
// including the spelling of numbers, the order of keys and duplicate keys.
//
// An empty array returns ErrEmptyArray unless allowEmpty is set, in which case nothing is appended.
// Invalid JSON returns an error that wraps ErrJSON and gives the position. body is not modified,
// and must not overlap dst.
func FrameJSON(dst, body []byte, allowEmpty bool) ([]byte, error) {
	c := compactor{src: body, dst: dst}
	if !c.body() {
		return dst, c.problem()
	}
	if len(c.dst) == len(dst) && !allowEmpty {
		return dst, ErrEmptyArray
	}
	return c.dst, nil
}

// MaxFramedJSON returns an upper bound on the bytes that FrameJSON and MarkAppend produce for a
// body. Each comma between two messages gains a newline and a mark.
func MaxFramedJSON(body []byte) int {
	commas := 0
	if text := bytes.TrimLeft(body, " \t\r\n"); len(text) > 0 && text[0] == '[' {
		commas = min(bytes.Count(text, []byte{','}), len(text)/2)
	}
	return len(body) + 2*commas + len(messageEnd)
}

// CutJSON takes JSON in stored form, and returns its length up to the end of the last complete
// message. The result is 0 if no message ends in it.
func CutJSON(stored []byte) int { return bytes.LastIndexByte(stored, '\n') + 1 }

// MaxProvenMessage is the size of the largest message that BeginsWithMessage recognizes.
const MaxProvenMessage = 1 << 20

// BeginsWithMessage reports whether some JSON in stored form provably begins with a whole message,
// whatever precedes it. Only an object or an array is proof: the rest of a message never is a valid
// one, because its brackets or its quotes are unbalanced.
func BeginsWithMessage(stored []byte) bool {
	message, _, ends := bytes.Cut(stored[:min(len(stored), MaxProvenMessage)], []byte(messageEnd))
	return ends && len(message) > 0 && (message[0] == '{' || message[0] == '[') && json.Valid(message)
}

// AppendMessageEnds appends to dst the stream position at which each message in the given bytes
// ends. The argument at is the stream position of the first byte.
func AppendMessageEnds(dst []uint64, at uint64, stored []byte) []uint64 {
	return slices.AppendSeq(dst, MessageEnds(at, stored))
}

// MessageEnds iterates over the stream positions at which the messages in consecutive parts end.
// The argument at is the stream position of the first byte. Use it for more than a few KiB: a list
// of the ends of tiny messages is larger than the messages.
func MessageEnds(at uint64, parts ...[]byte) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		end := at
		for _, part := range parts {
			for line := range bytes.Lines(part) {
				end += uint64(len(line))
				if line[len(line)-1] == '\n' && !yield(end) {
					return
				}
			}
		}
	}
}

// AppendLines converts stored messages to NDJSON by dropping the mark and the comma after each, and
// appends them to dst. The input may begin and end inside a message, but not inside a separator.
func AppendLines(dst, stored []byte) []byte {
	for i := bytes.IndexByte(stored, '\n'); i >= 0; i = bytes.IndexByte(stored, '\n') {
		dst = append(append(dst, trimSeparator(stored[:i])...), '\n')
		stored = stored[i+1:]
	}
	return append(dst, stored...)
}

// SkipJSON returns the length of the first n messages in the given bytes, and the number of
// messages found, which may be less than n.
func SkipJSON(stored []byte, n uint64) (length int, found uint64) {
	for found < n {
		i := bytes.IndexByte(stored[length:], '\n')
		if i < 0 {
			break
		}
		length += i + 1
		found++
	}
	return length, found
}

// compactor validates a JSON text (RFC 8259) and copies its messages without the white space
// between tokens, in one pass. Its parsing methods return false at the first invalid byte, and
// leave c.at pointing to that byte.
//
// Package jsontext would need a second pass: its one option for lone surrogate escapes, which
// bodies may have, also admits invalid UTF-8. It then takes 1.1 to 1.2 times the CPU time for a
// message of 250 bytes or more, and twice the time for a tiny message or an array
// (BenchmarkFrameJSON).
type compactor struct {
	src    []byte
	at     int // next byte to read
	copied int // length of the prefix of src that was already copied to dst or skipped
	dst    []byte
	deep   bool // parsing stopped because the nesting exceeds MaxJSONDepth
}

// body reads a message, or an array of messages.
func (c *compactor) body() bool {
	c.space()
	if c.next() != '[' {
		return c.message() && c.at == len(c.src)
	}
	c.skip()
	if c.next() == ']' {
		c.skip()
		return c.at == len(c.src)
	}
	for c.message() {
		switch c.next() {
		case ',':
			c.skip()
		case ']':
			c.skip()
			return c.at == len(c.src)
		default:
			return false
		}
	}
	return false
}

// message reads one message and the white space after it, and appends its stored form to dst.
func (c *compactor) message() bool {
	if !c.value(1) {
		return false
	}
	c.space()
	c.copy()
	c.dst = append(c.dst, messageEnd...)
	return true
}

// next returns the next byte without consuming it. At the end it returns 0, which is not valid
// anywhere in JSON.
func (c *compactor) next() byte {
	if c.at < len(c.src) {
		return c.src[c.at]
	}
	return 0
}

// space skips white space, and omits it from dst.
func (c *compactor) space() {
	start := c.at
	for c.at < len(c.src) && isSpace(c.src[c.at]) {
		c.at++
	}
	if c.at > start {
		c.dst = append(c.dst, c.src[c.copied:start]...)
		c.copied = c.at
	}
}

func isSpace(b byte) bool { return b == ' ' || b == '\n' || b == '\r' || b == '\t' }

// skip omits the next byte, and the white space after it, from dst.
func (c *compactor) skip() {
	c.at++
	c.copied = c.at
	c.space()
}

// copy appends to dst the bytes that were read but not yet copied.
func (c *compactor) copy() {
	c.dst = append(c.dst, c.src[c.copied:c.at]...)
	c.copied = c.at
}

// problem returns the error for the byte at which parsing stopped.
func (c *compactor) problem() error {
	before := c.src[:c.at]
	line := bytes.Count(before, []byte{'\n'}) + 1
	column := c.at - bytes.LastIndexByte(before, '\n')
	place := fmt.Sprintf("at byte %d (line %d, column %d)", c.at, line, column)
	switch {
	case c.deep:
		return fmt.Errorf("%w %s", ErrDeepJSON, place)
	case c.at == len(c.src):
		return fmt.Errorf("%w: it ends too early %s", ErrJSON, place)
	}
	_, size := utf8.DecodeRune(c.src[c.at:])
	return fmt.Errorf("%w: unexpected %q %s", ErrJSON, string(c.src[c.at:c.at+size]), place)
}

// value reads a JSON value. depth is the number of arrays and objects that enclose the value. It is
// 1 for a whole message, because a page of messages is sent as an array.
func (c *compactor) value(depth int) bool {
	switch c.next() {
	case '{':
		return c.members(depth+1, '}')
	case '[':
		return c.members(depth+1, ']')
	case '"':
		return c.text()
	case 't':
		return c.word("true")
	case 'f':
		return c.word("false")
	case 'n':
		return c.word("null")
	}
	return c.number()
}

// members reads an object or an array to its end.
func (c *compactor) members(depth int, end byte) bool {
	c.deep = depth > MaxJSONDepth
	if c.deep {
		return false
	}
	c.at++
	c.space()
	if c.next() == end {
		c.at++
		return true
	}
	for {
		if end == '}' && !c.key() || !c.value(depth) {
			return false
		}
		c.space()
		switch c.next() {
		case end:
			c.at++
			return true
		case ',':
			c.at++
			c.space()
		default:
			return false
		}
	}
}

// key reads the name of an object's member, and the colon after it.
func (c *compactor) key() bool {
	if c.next() != '"' || !c.text() {
		return false
	}
	c.space()
	if c.next() != ':' {
		return false
	}
	c.at++
	c.space()
	return true
}

// text reads a string.
func (c *compactor) text() bool {
	c.at++
	for {
		c.at += plain(c.src[c.at:])
		switch b := c.next(); {
		case b == '"':
			c.at++
			return true
		case b == '\\':
			if !c.escape() {
				return false
			}
		case b < ' ' || !c.character():
			return false
		}
	}
}

// plain returns the length of the prefix of text that is ASCII without quotes, backslashes or
// control characters.
func plain(text []byte) int {
	for i, b := range text {
		if b < ' ' || b == '"' || b == '\\' || b >= utf8.RuneSelf {
			return i
		}
	}
	return len(text)
}

// character reads one multi-byte UTF-8 character.
func (c *compactor) character() bool {
	r, size := utf8.DecodeRune(c.src[c.at:])
	if r == utf8.RuneError && size == 1 {
		return false
	}
	c.at += size
	return true
}

func (c *compactor) escape() bool {
	c.at++
	digits := 0
	if c.next() == 'u' {
		digits = 4
	} else if strings.IndexByte(`"\/bfnrt`, c.next()) < 0 {
		return false
	}
	for c.at++; digits > 0 && isHex(c.next()); digits-- {
		c.at++
	}
	return digits == 0
}

func isHex(b byte) bool {
	return '0' <= b && b <= '9' || 'a' <= b && b <= 'f' || 'A' <= b && b <= 'F'
}

func (c *compactor) word(want string) bool {
	for i := range len(want) {
		if c.next() != want[i] {
			return false
		}
		c.at++
	}
	return true
}

func (c *compactor) number() bool {
	if c.next() == '-' {
		c.at++
	}
	if c.next() == '0' {
		c.at++
	} else if !c.digits() {
		return false
	}
	if c.next() == '.' {
		c.at++
		if !c.digits() {
			return false
		}
	}
	if c.next()|0x20 != 'e' {
		return true
	}
	c.at++
	if c.next() == '+' || c.next() == '-' {
		c.at++
	}
	return c.digits()
}

// digits reads a run of digits. It returns false if the next byte is not a digit.
func (c *compactor) digits() bool {
	start := c.at
	for '0' <= c.next() && c.next() <= '9' {
		c.at++
	}
	return c.at > start
}

// MediaType returns the lower-cased type/subtype of a content type, without
// parameters.
func MediaType(contentType string) string {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(media))
}

// IsJSON reports whether streams of this content type hold JSON messages.
func IsJSON(contentType string) bool { return MediaType(contentType) == "application/json" }

// sameMedia reports whether two content types have the same type and subtype. It ignores parameters
// such as a charset.
func sameMedia(a, b string) bool {
	return a == b || MediaType(a) == MediaType(b)
}

// ContentTypeMismatch returns ErrContentType with the content types of the request and of the
// stream.
func ContentTypeMismatch(request, stream string) error {
	return fmt.Errorf("%w: %s", ErrContentType, bothTypes(request, stream))
}

func bothTypes(request, stream string) string {
	return fmt.Sprintf("the request has %q, the stream has %q", request, stream)
}

// IsText reports whether streams of this content type hold text, JSON included.
func IsText(contentType string) bool {
	kind, subtype, _ := strings.Cut(MediaType(contentType), "/")
	if kind == "text" || strings.HasSuffix(subtype, "+json") || strings.HasSuffix(subtype, "+xml") {
		return true
	}
	switch subtype {
	case "json", "x-ndjson", "ndjson", "xml", "javascript":
		return true
	}
	return false
}
