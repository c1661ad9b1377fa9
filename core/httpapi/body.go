package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"ursula/core/base/buffer"
	"ursula/core/store/configured"
	"ursula/core/stream"
)

// bodyPool provides the memory and buffers for request bodies.
type bodyPool struct {
	memory  *memory
	buffers *buffer.Pool
	maxBody int64  // Options.MaxBody
	setBy   string // Options.MaxBodySetBy
	window  int    // ReceiveWindow

	// A body may wait for its client while it has the overdraft for receiving. Bodies that have
	// arrived have their own, so that a slow client cannot keep them from being converted.
	receiving, converting *overdraft
	maxOverdraft          int64 // Options.MaxOverdraft
}

func newBodyPool(o *Options, memory *memory, buffers *buffer.Pool) *bodyPool {
	return &bodyPool{
		memory: memory, buffers: buffers, maxBody: o.MaxBody, setBy: o.MaxBodySetBy, window: ReceiveWindow(o.InFlight),
		receiving: newOverdraft(), converting: newOverdraft(), maxOverdraft: o.MaxOverdraft,
	}
}

// body holds the bytes of a request body, and the memory reservation that covers them.
type body struct {
	pool *bodyPool
	data []byte
	mem  reservation

	needs      int64        // bytes that the body uses; more than mem has if it is overdrawn
	overdrafts []*overdraft // those that cover the difference
	compressed []byte       // the source of data, while the body is decompressed

	// If arrived is not nil, body.read uses it instead of the request's Body; see arrivedBody.
	arrived []byte

	// The following fields are set only for the body of an append. They avoid reading a large body
	// in vain. Before memory is reserved for a body above smallBody, appender.precheck tests
	// whether the append is certain to fail.
	//
	// b.appends is the command to test. If the stream turns out to be closed, b.tail is set to the
	// stream's tail, which the error response needs.
	appends  *stream.Command
	appender *appender
	tail     stream.Offset
}

func (p *bodyPool) newBody(client string) *body {
	return &body{pool: p, mem: reservation{memory: p.memory, client: client}}
}

// arrivedBody returns the body of a request on an event loop, which has already received all of
// data. Its methods return errWouldBlock instead of waiting for memory or decompressing.
func (p *bodyPool) arrivedBody(client string, data []byte) body {
	return body{pool: p, mem: reservation{memory: p.memory, client: client, noWait: true}, arrived: data}
}

// copyArrived copies the body out of the event loop's buffer.
func (b *body) copyArrived(ctx context.Context, isGzip bool) error {
	if isGzip || len(b.arrived) > smallBody {
		return errWouldBlock
	}
	if err := b.mem.growTo(ctx, int64(b.pool.buffers.Capacity(len(b.arrived)))); err != nil {
		return err
	}
	b.data, b.arrived = append(b.pool.buffers.Get(len(b.arrived)), b.arrived...), nil
	return nil
}

// read reads the whole body of r, up to limit bytes, and decompresses it. The caller
// releases b, also after an error.
func (b *body) read(r *http.Request, limit int64) error {
	switch {
	case r.ContentLength == 0:
		return nil
	case r.ContentLength > limit:
		return fmt.Errorf("%w; this one has %d", b.tooLong(limit), r.ContentLength)
	}
	isGzip, err := contentCoding(r.Header)
	if err != nil {
		return err
	}
	if b.arrived != nil {
		return b.copyArrived(r.Context(), isGzip)
	}
	if r.ProtoMajor == 2 {
		b.mem.window = b.pool.window
		if r.ContentLength > 0 {
			b.mem.window = int(min(r.ContentLength, int64(b.pool.window)))
		}
	}
	err = b.readFrom(r.Context(), r.Body, r.ContentLength, limit)
	b.mem.window = 0
	if b.mem.endTransfer() {
		return errEvicted
	}
	if err == nil && isGzip {
		err = b.gunzip(r.Context(), limit)
	}
	return err
}

// tooLong returns the error for a body above limit bytes. If that is the limit of all bodies, it
// names what sets it.
func (b *body) tooLong(limit int64) error {
	if limit == b.pool.maxBody {
		return fmt.Errorf("%w: %s allows %d bytes", errBodyTooLong, b.pool.setBy, limit)
	}
	return fmt.Errorf("%w: this kind of request allows %d bytes", errBodyTooLong, limit)
}

// readFrom reads length bytes from source into b.data, or reads until EOF if length is negative. It
// fails if the body has more than limit bytes.
func (b *body) readFrom(ctx context.Context, source io.Reader, length, limit int64) error {
	for marked := 0; ; {
		if size := b.sizeFor(length, limit); size > cap(b.data) {
			if err := b.grow(ctx, size, length); err != nil {
				return err
			}
			b.mem.markProgress(source)
		}
		n, err := source.Read(b.data[len(b.data):b.limit(length)])
		b.data = b.data[:len(b.data)+n]
		switch {
		case int64(len(b.data)) > limit:
			return b.tooLong(limit)
		case int64(len(b.data)) == length || err == io.EOF && length < 0:
			return nil
		case err != nil:
			return bodyReadError(err)
		case len(b.data)-marked >= smallBody:
			marked = len(b.data)
			b.repay(ctx)
			b.mem.markProgress(source)
		}
	}
}

// trustedBody is how much of a body must arrive before its whole Content-Length is allocated.
// Doubling the buffer beyond that would create garbage as large as the body.
const trustedBody = 1 << 20

// sizeFor returns the capacity that the body's buffer should have before the next read. length is
// the Content-Length, or negative if unknown. The capacity grows with the bytes that have arrived,
// and not with the announced length. So a client that announces a large body and sends nothing
// holds little memory.
func (b *body) sizeFor(length, limit int64) int {
	size, known := cap(b.data), length >= 0
	switch {
	case size == 0 && known:
		return int(min(length, freeBody))
	case size == 0:
		return freeBody
	case known && size <= freeBody && len(b.data) >= size/2:
		return int(min(length, smallBody))
	case len(b.data) < size:
		return size
	case known && size >= trustedBody:
		return int(length)
	case known:
		return int(min(length, max(smallBody, 2*int64(size))))
	}
	return int(min(2*int64(size), limit+1)) // one more byte shows that the body is too long
}

// limit returns the index in b.data at which the next read must stop: the buffer's capacity, or the
// body's length if that is smaller. A negative length means that the length is unknown.
func (b *body) limit(length int64) int {
	if length < 0 {
		return cap(b.data)
	}
	return int(min(length, int64(cap(b.data))))
}

// bodyReadError converts an error from reading a body into the error for the client.
func bodyReadError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errBodySlow
	}
	return fmt.Errorf("%w: %w", errBodyBroken, err)
}

// grow moves the data to a buffer of at least size bytes. The length argument is the size of the
// whole body, or negative if that is unknown.
func (b *body) grow(ctx context.Context, size int, length int64) error {
	if max(int64(size), length) > smallBody && !b.mem.isLarge {
		if err := b.markLarge(ctx); err != nil {
			return err
		}
	}
	needs := int64(cap(b.compressed) + b.pool.buffers.Capacity(size))
	if err := b.reserve(ctx, needs, b.overdraftFor(size)); err != nil {
		return err
	}
	larger := append(b.pool.buffers.Get(size), b.data...)
	b.pool.buffers.Put(b.data)
	b.data = larger
	return nil
}

// overdraftFor returns the overdraft with which the buffer may grow to size bytes, or nil if the
// buffer must fit into the budget.
func (b *body) overdraftFor(size int) *overdraft {
	switch limit := b.pool.maxOverdraft; {
	case limit > 0 && int64(size) > limit+1: // a buffer may have one more byte, to find the end
		return nil
	case b.compressed != nil:
		return b.pool.converting
	}
	return b.pool.receiving
}

func (b *body) markLarge(ctx context.Context) (err error) {
	b.mem.isLarge = true
	if b.appends != nil {
		b.tail, err = b.appender.precheck(ctx, b.appends)
	}
	return err
}

// store converts the body to its stored form, which depends on the content type and the bucket's
// settings, and sets c.Data to it.
func (b *body) store(ctx context.Context, settings *configured.Writes, c *stream.Command) (err error) {
	if stream.IsJSON(c.ContentType) {
		if err = b.frameJSON(ctx, c.Op == stream.OpCreate); err == nil {
			b.data, err = settings.Mark(ctx, c.Name, b.data, 0)
		}
	} else {
		err = settings.CheckUpdates(ctx, c, b.data)
	}
	c.Data = b.data
	return err
}

// frameJSON validates the body as JSON, and replaces it with the form in which a stream stores it:
// each message followed by a comma and a newline.
func (b *body) frameJSON(ctx context.Context, allowEmpty bool) error {
	framed, err := b.conversionBuffer(ctx, stream.MaxFramedJSON(b.data), 0)
	if err != nil {
		return err
	}
	if framed, err = stream.FrameJSON(framed, b.data, allowEmpty); err != nil {
		return err
	}
	b.replace(ctx, framed)
	return nil
}

// conversionBuffer returns an empty buffer for size bytes of the body in another form. It reserves
// memory for the body, for the buffer, and for extra bytes that the conversion holds.
func (b *body) conversionBuffer(ctx context.Context, size, extra int) ([]byte, error) {
	if len(b.data) > freeBody {
		total := cap(b.data) + b.pool.buffers.Capacity(size) + extra
		if err := b.reserve(ctx, int64(total), b.pool.converting); err != nil {
			return nil, err
		}
	}
	return b.pool.buffers.Get(size), nil
}

// replace makes converted the body's data, and frees the previous form.
func (b *body) replace(ctx context.Context, converted []byte) {
	b.pool.buffers.Put(b.data)
	b.data = converted
	b.keepOnlyData(ctx)
}

// keepOnlyData releases the memory that was reserved for a conversion.
func (b *body) keepOnlyData(ctx context.Context) {
	b.needs = int64(cap(b.data))
	b.mem.shrinkTo(b.needs)
	b.repay(ctx)
}

// release gives up the body's memory reservation. If reuse is true, it also returns the buffer to
// the pool. Pass false if b.data may still be in use, for example by a proxy, or by a store.Writer
// call that returned an error while its command is still in progress.
func (b *body) release(reuse bool) {
	b.mem.release()
	b.releaseOverdrafts()
	if reuse {
		b.pool.buffers.Put(b.data)
	}
	b.data = nil
}

// contentCoding reports whether a request body is compressed by gzip. Other encodings are
// errors.
func contentCoding(head http.Header) (isGzip bool, err error) {
	codings := head["Content-Encoding"]
	if len(codings) == 0 {
		return false, nil
	}
	coding := strings.Join(codings, ", ")
	switch strings.ToLower(strings.TrimSpace(coding)) {
	case "", "identity":
		return false, nil
	case "gzip", "x-gzip":
		return true, nil
	}
	return false, fmt.Errorf("%w: Content-Encoding %.40q, want gzip or none", errCoding, coding)
}

// gunzip decompresses the data, up to limit bytes.
func (b *body) gunzip(ctx context.Context, limit int64) error {
	source, err := gzip.NewReader(bytes.NewReader(b.data))
	if err != nil {
		return fmt.Errorf("%w: %w", errGzip, err)
	}
	b.compressed, b.data = b.data, nil
	// One more byte leaves room for the read that finds the end.
	err = b.grow(ctx, int(min(gunzippedSize(b.compressed), limit)+1), -1)
	if err == nil {
		err = b.readFrom(ctx, source, -1, limit)
	}
	b.pool.buffers.Put(b.compressed)
	b.compressed = nil
	b.keepOnlyData(ctx)
	if errors.Is(err, errBodyBroken) {
		return fmt.Errorf("%w: %v", errGzip, err)
	}
	return err
}

// maxDeflateRatio is the highest compression ratio that DEFLATE can reach.
const maxDeflateRatio = 1032

// gunzippedSize returns the size that the trailer of gzip data announces (RFC 1952, ISIZE), as far
// as the data can have it. It is too low for data with several members. data has at least a header.
func gunzippedSize(data []byte) int64 {
	announced := binary.LittleEndian.Uint32(data[len(data)-4:])
	return min(int64(announced), maxDeflateRatio*int64(len(data)))
}
