package lean

import (
	"bytes"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Limits on the requests that this package serves itself. A request that exceeds any of them goes
// to net/http.
const (
	// maxHead limits the bytes of request line and header fields; net/http accepts as many at the
	// lowest --max-header-bytes.
	maxHead   = 8 << 10
	maxFields = 64
	maxBody   = 64 << 10
)

// liveParameter is in the query of every live read. Such a request goes to net/http, because its
// handler must detect a disconnect or hijack the connection, and this package supports neither.
const liveParameter = "live"

var (
	errIncomplete = errors.New("head is not complete")
	errFallback   = errors.New("request needs net/http")
)

// target is a parsed request line. The other fields are substrings of line, so they need no
// allocation.
type target struct {
	line   string // request line without the trailing CRLF
	method string
	uri    string
	path   string
	query  string
}

// parseTarget parses a request line. It returns false if the request needs net/http. That includes
// any path or query that percent-decoding or path cleaning would change, because the fast path does
// neither.
func parseTarget(line []byte) (t target, ok bool) {
	t.line = string(line)
	method, rest, _ := strings.Cut(t.line, " ")
	uri, version, _ := strings.Cut(rest, " ")
	if !isFastMethod(method) || version != "HTTP/1.1" {
		return t, false
	}
	t.method, t.uri = method, uri
	var hasQuery bool
	t.path, t.query, hasQuery = strings.Cut(uri, "?")
	return t, isFastPath(t.path) && (!hasQuery || isFastQuery(t.query))
}

func isFastMethod(method string) bool {
	switch method {
	case "POST", "GET", "PUT", "HEAD", "DELETE":
		return true
	}
	return false
}

func isFastPath(path string) bool {
	if !strings.HasPrefix(path, "/") || strings.Contains(path, "//") || strings.Contains(path, "/.") {
		return false
	}
	return consistsOf(path, func(c byte) bool { return c == '/' || isUnreserved(c) || c == ':' || c == '@' })
}

func isFastQuery(query string) bool {
	for pair := range strings.SplitSeq(query, "&") {
		if key, _, _ := strings.Cut(pair, "="); key == liveParameter {
			return false
		}
	}
	return query != "" && consistsOf(query, func(c byte) bool { return c == '=' || c == '&' || isUnreserved(c) })
}

// purpose marks the two headers whose values the parser itself needs: Host and Content-Length.
type purpose uint8

const (
	ordinary purpose = iota // any other header
	host
	length
)

// field is a parsed header line. name and value are substrings of line, so they need no allocation.
// The exception is a name that had to be converted to canonical form.
type field struct {
	line    string // header line without the trailing CRLF
	name    string // canonical
	value   [1]string
	purpose purpose
	length  int // body length, from Content-Length
}

// parseField parses a header line. It returns false if the line is malformed or needs net/http.
// Examples of the latter are Transfer-Encoding, which changes how the body is framed, and Upgrade,
// which changes the protocol.
func parseField(line []byte) (f field, ok bool) {
	f.line = string(line)
	name, value, found := strings.Cut(f.line, ":")
	value = strings.Trim(value, " \t")
	if !found || !httpguts.ValidHeaderFieldName(name) || !consistsOf(value, isValueByte) {
		return f, false
	}
	f.name, f.value[0] = http.CanonicalHeaderKey(name), value
	return f, f.interpret()
}

// interpret examines the headers that matter to the parser, such as Host and Content-Length, and
// sets f.purpose. It returns false if the header's name or value means that net/http must serve the
// request.
func (f *field) interpret() (ok bool) {
	value := f.value[0]
	switch f.name {
	case "Host":
		f.purpose = host
		return value != "" && consistsOf(value, isHostByte)
	case "Content-Length":
		f.purpose = length
		f.length, ok = parseLength(value)
		return ok
	case "Connection":
		return strings.EqualFold(value, "keep-alive")
	case "Transfer-Encoding", "Expect", "Upgrade", "Trailer", "Te", "Http2-Settings":
		return false
	case "Pragma": // net/http turns it into Cache-Control
		return false
	}
	return true
}

// parseLength parses the value of Content-Length. It returns false if the value exceeds maxBody, or
// is not a decimal number without sign and leading zeros.
func parseLength(text string) (n int, ok bool) {
	value, err := strconv.ParseUint(text, 10, 32)
	return int(value), err == nil && value <= maxBody && (text == "0" || text[0] != '0')
}

// cutLine splits off the first line of a request head. It returns errFallback if the line ends with
// LF instead of CRLF, so that net/http handles the request. cutLine does not look for a CR inside
// the line, because parseTarget and parseField reject such a line.
func cutLine(head []byte) (line, rest []byte, err error) {
	end := bytes.IndexByte(head, '\n')
	switch {
	case end < 0:
		return nil, head, errIncomplete
	case end == 0 || head[end-1] != '\r':
		return nil, head, errFallback
	}
	return head[:end-1], head[end+1:], nil
}

func consistsOf(text string, class func(byte) bool) bool {
	for i := range len(text) {
		if !class(text[i]) {
			return false
		}
	}
	return true
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isAlphanumeric(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || isDigit(c)
}

// isUnreserved reports whether c is an unreserved character (RFC 3986 2.3), which percent-encoding
// leaves unchanged.
func isUnreserved(c byte) bool {
	return isAlphanumeric(c) || c == '-' || c == '.' || c == '_' || c == '~'
}

// isValueByte reports whether the fast path accepts c in a header value: printable ASCII, or a tab.
func isValueByte(c byte) bool { return ' ' <= c && c < 0x7f || c == '\t' }

// isHostByte reports whether c may occur in a host name, an IP address or a port.
func isHostByte(c byte) bool {
	return isUnreserved(c) && c != '~' || c == ':' || c == '[' || c == ']'
}
