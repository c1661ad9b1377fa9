package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"ursula/core/httpapi/eventzip"
)

// byDecoder lists the request headers that decide whether events are compressed.
var byDecoder = []string{"Accept-Encoding, User-Agent"}

// negotiate decides whether the events of a response are compressed, and sets the headers that say
// so. It returns nil if they are not.
func (s *sseConns) negotiate(head http.Header, r *http.Request) *zipWire {
	if s.compressor == nil {
		return nil
	}
	vary(head, byDecoder)
	if !s.compresses(r) {
		return nil
	}
	head["Content-Encoding"] = gzipped
	return &zipWire{body: s.compressor.NewBody()}
}

// compresses reports whether the events of the response to r are compressed.
func (s *sseConns) compresses(r *http.Request) bool {
	return s.compressor != nil && decodesEvents(r.UserAgent()) && acceptsGzip(r.Header["Accept-Encoding"])
}

// writeMemory returns the memory that a blocked write of a buffer of events holds. A compressed
// response holds the compressed bytes too.
func writeMemory(buffer int, compressed bool) int64 {
	if compressed {
		return 2 * int64(buffer)
	}
	return int64(buffer)
}

// decodesEvents reports whether a client is known to deliver each compressed event immediately, and
// to treat a missing gzip trailer, as after a server crash, as a normal EOF. Accept-Encoding is not
// enough: many HTTP libraries send it by default and do neither (see DESIGN.md).
func decodesEvents(userAgent string) bool {
	product, _, _ := strings.Cut(userAgent, "/")
	return slices.Contains([]string{"Mozilla", "curl", "python-httpx"}, product)
}

// zipWire is a wire that compresses with gzip. A nil *zipWire means no compression; only the
// methods that say so accept it.
type zipWire struct {
	body    eventzip.Body
	to      eventWire
	partial bool // an event has been sent only in part
}

// wrap returns a wire that compresses into the given one. If z is nil, it returns its argument.
func (z *zipWire) wrap(to eventWire) eventWire {
	if z == nil {
		return to
	}
	z.to = to
	return z
}

// unwrap returns the underlying wire, which bypasses compression. If z is nil, it returns w.
func (z *zipWire) unwrap(w wire) wire {
	if z == nil {
		return w
	}
	return z.to
}

// encode compresses p, or returns it unchanged if z is nil. The caller must write the result to the
// connection.
func (z *zipWire) encode(p []byte) []byte {
	if z == nil {
		return p
	}
	return z.body.Encode(p)
}

func (z *zipWire) send(p []byte) error {
	err := z.to.send(z.body.Encode(p))
	z.partial = err != nil
	return err
}

// sendFrame sends a large frame, whose charge the caller has joined. The frame is compressed whole,
// so that senders that have got to different parts of it hold the same bytes.
func (z *zipWire) sendFrame(f *frame) error {
	body := z.body
	rest := f.charge.deduplicate(body.Encode(f.wire))
	if err := f.charge.checkProgress(); err != nil {
		return err // z.body has not counted the frame, so its trailer is still valid
	}
	z.body, z.partial = body, true

	// The frame takes as many writes as its text would, so that a slow client shows its progress.
	writes := (len(f.wire) + progressStep - 1) / progressStep
	step := (len(rest) + writes - 1) / writes
	for ; len(rest) > step; rest = rest[step:] {
		if err := z.to.begin(rest[:step]); err != nil {
			return err
		}
		if err := f.charge.checkProgress(); err != nil {
			return err
		}
	}
	err := z.to.send(rest)
	z.partial = err != nil
	return err
}

func (z *zipWire) begin(p []byte) error {
	z.partial = true
	return z.to.begin(z.body.Encode(p))
}

func (z *zipWire) Interrupt() { z.to.Interrupt() }

func (z *zipWire) end() { z.to.end() }

// finish sends the gzip trailer, unless an event is incomplete. It is separate from end because it
// may block, and so must run while the response can still be interrupted. z may be nil.
func (z *zipWire) finish() {
	if z != nil && !z.partial {
		_ = z.to.send(z.body.End()) // the response ends either way
	}
}
