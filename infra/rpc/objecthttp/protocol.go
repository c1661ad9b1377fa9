// Package objecthttp transfers objects between the local object stores of nodes, over HTTP on
// connections that the caller provides. Client implements peerstore.Remote, and Server serves the
// peer's store.
//
// Invariants: a body is accepted only if the digest in its trailer matches; an object is stored
// only once it is complete, so an interrupted transfer leaves nothing; either side aborts a call
// that makes no progress; a server's memory is bounded by Receivers times MaxObject.
// docs/internals/formats/objects.md specifies the requests.
//
// The package does not know who the peers are, whether they may talk to each
// other, or what objects contain.
package objecthttp

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Root begins the path of every object; its key follows.
const Root = "/v1/objects/"

// DefaultIdle is how long a call may make no progress before it is aborted.
const DefaultIdle = 10 * time.Second

// pieceSize is the size of one read or write, and so the unit of progress.
const pieceSize = 256 << 10

// sizeHeader states the size of an object before its bytes. Content-Length
// cannot: a message with a trailer is chunked.
const sizeHeader = "Object-Size"

// ErrDigest says that a body does not match its digest.
var ErrDigest = errors.New("object was damaged on its way")

// digestHeader is the trailer of RFC 9530 that follows the body it describes.
const digestHeader = "Content-Digest"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newDigest() hash.Hash32 { return crc32.New(castagnoli) }

// formatDigest is the trailer's value for a body.
func formatDigest(sum uint32) string {
	return "crc32c=:" + base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum)) + ":"
}

// checkDigest compares a body's sum with the trailer, which is complete once the
// body was read to its end. A message without one is refused.
func checkDigest(trailer http.Header, sum uint32) error {
	if trailer.Get(digestHeader) != formatDigest(sum) {
		return ErrDigest
	}
	return nil
}

// span is the part [from, to) of an object. The zero value is all of it.
type span struct{ from, to int64 }

// parseSpan reads the one form of a Range header that is served,
// "bytes=first-last"; no header is the whole object.
func parseSpan(header string) (span, bool) {
	if header == "" {
		return span{}, true
	}
	first, last, _ := strings.Cut(strings.TrimPrefix(header, "bytes="), "-")
	from, errFirst := strconv.ParseUint(first, 10, 62)
	to, errLast := strconv.ParseUint(last, 10, 62)
	s := span{int64(from), int64(to) + 1}
	return s, errFirst == nil && errLast == nil && from <= to && s.header() == header
}

func (s span) whole() bool { return s.to == 0 }

func (s span) header() string { return fmt.Sprintf("bytes=%d-%d", s.from, s.to-1) }

// contentRange says which part of an object of size bytes follows.
func (s span) contentRange(size int64) string {
	return fmt.Sprintf("bytes %d-%d/%d", s.from, s.to-1, size)
}
