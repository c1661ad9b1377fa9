package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"ursula/core/stream"
	"ursula/core/stream/ring"
)

// PieceBytes is the usual size of a piece.
const PieceBytes = 128 << 10

// MaxPieceEnds limits Piece.Ends. For tiny records, the ends take many times more memory than the
// data.
const MaxPieceEnds = 4096

// Piece is a part of a page that is in memory.
type Piece struct {
	Parts [][]byte // adjacent, in order; not to be modified, valid until Release
	Free  func()   // releases the parts' memory; may be nil
	// Ends lists where the messages within Parts end, if the reader asked for that. It is not set
	// for a JSON stream.
	Ends []uint64

	Blocks []*ring.Block // parts that are stored in these never change, even after Release
}

// Release ends the use of Parts, which it drops. A second call does nothing.
func (p *Piece) Release() {
	p.Parts, p.Blocks = nil, nil
	if p.Free != nil {
		p.Free()
		p.Free = nil
	}
}

// Size is the number of bytes in Parts.
func (p *Piece) Size() (size uint64) {
	for _, part := range p.Parts {
		size += uint64(len(part))
	}
	return size
}

// dropMessageEnd drops the first byte and reports whether it ended a JSON message.
func (p *Piece) dropMessageEnd() bool {
	ends := p.Parts[0][0] == '\n'
	p.Parts[0] = p.Parts[0][1:]
	return ends
}

// Clip drops what comes after the first size bytes.
func (p *Piece) Clip(size uint64) {
	for i, part := range p.Parts {
		if uint64(len(part)) >= size {
			p.Parts[i] = part[:size]
			p.Parts = p.Parts[:i+1]
			return
		}
		size -= uint64(len(part))
	}
}

// Source reads one incarnation of a stream, below the tail that was seen.
type Source interface {
	// Fetch returns the first piece of [from, to), with at least one byte. The caller
	// releases it. After an error, such as for a deleted stream, the rest cannot be read.
	Fetch(ctx context.Context, from, to uint64) (Piece, error)
	// Close ends the use of the source. It is called once.
	Close()
}

// Page is the range [From, Next) of a stream, in its state of Info. If it ends before
// the tail, it ends between two messages of a JSON stream, or two characters of a text.
//
// A page may be larger than memory. It is read piece by piece: Advance loads the first
// one and each that follows.
type Page struct {
	Info   stream.Info
	From   uint64
	Next   uint64
	AtTail bool // Next is Info.Tail; false if the page has only grown to an unconfirmed tail
	Piece       // the current one; empty before the first Advance

	Offsets   bool   // readers get headers.offset in State messages (see UseOffsets)
	appendEnd uint64 // end of the append that has the last message; used with Offsets

	// Copy makes Advance copy the bytes that are in a stream's memory. Without it, a piece keeps
	// the whole append that it is a part of from being freed, for as long as its reader takes.
	Copy bool

	prefix prefix

	first Piece  // the first piece, if it is already loaded
	rest  Source // source of the other pieces; nil without any
	at    uint64 // end of the current piece

	lookback uint64 // bytes of the next piece that precede the page

	mapper func(error) error // see MapErrors; may be nil
}

// Lookback returns the number of bytes before from that the first piece of a page needs:
// one if that byte shows whether a JSON message begins at from, else none.
func Lookback(info *stream.Info, from uint64) uint64 {
	if !info.JSON || from <= info.First || from == info.Base || from >= info.Tail {
		return 0
	}
	return 1
}

// NewPage returns the page that begins at from and has at most limit bytes, or one
// larger JSON message. first has its first bytes, if they are in memory, beginning
// Lookback bytes earlier; the page drops the bytes beyond its end. rest reads the others.
// An offset inside a JSON message is stream.ErrOffset, here or from Advance. The page
// closes rest when it is released; after an error of NewPage the caller does.
func NewPage(ctx context.Context, info stream.Info, from uint64, first Piece, rest Source, limit uint64) (*Page, error) {
	p := &Page{Info: info, From: from, Next: info.Tail, rest: rest, at: from, lookback: Lookback(&info, from)}
	if len(first.Parts) > 0 {
		if err := p.checkStart(&first); err != nil {
			return nil, err
		}
	}
	p.first = first
	if info.Tail-from > limit {
		var err error
		p.Next, err = p.end(ctx, from+limit)
		if err != nil {
			return nil, err
		}
		p.first.Clip(p.Next - from)
	}
	p.AtTail = p.Next == info.Tail
	return p, nil
}

// MapErrors passes the errors of the page's fetches through mapper. It replaces the effect of an
// earlier call.
//
// The errors of a fetch are about the stream that has the bytes. If that is the internal stream of
// a fold or snapshot, stream.ErrNotFound would tell a client that its own stream is deleted.
func (p *Page) MapErrors(mapper func(error) error) { p.mapper = mapper }

// Substitute returns to if err matches from, and otherwise err.
func Substitute(err, from, to error) error {
	if errors.Is(err, from) {
		return to
	}
	return err
}

// fetchRest is Source.Fetch with the effect of MapErrors.
func (p *Page) fetchRest(ctx context.Context, from, to uint64) (Piece, error) {
	piece, err := p.rest.Fetch(ctx, from, to)
	return piece, p.mapError(err)
}

func (p *Page) mapError(err error) error {
	if err == nil || p.mapper == nil {
		return err
	}
	return p.mapper(err)
}

// Loaded reports whether the next Advance is sure to need no fetch.
func (p *Page) Loaded() bool {
	return !p.prefix.pending() && (p.at == p.Next || p.first.Parts != nil)
}

// Preloaded returns the number of bytes that the page holds for its first Advance. After Extend,
// that may be more than a piece.
func (p *Page) Preloaded() uint64 { return p.first.Size() }

// Preload fetches what the first Advance needs, for a caller that has another source if that fails.
func (p *Page) Preload(ctx context.Context) error {
	if p.prefix.content != nil {
		return p.prefix.content.Preload(ctx)
	}
	if p.Loaded() {
		return nil
	}
	first, err := p.fetchNext(ctx)
	if err != nil {
		return err
	}
	p.first = first
	return p.checkStart(&p.first)
}

// Advance releases the current piece and loads the next one. It returns io.EOF after
// the last one. After another error the page cannot be completed.
func (p *Page) Advance(ctx context.Context) (err error) {
	p.Piece.Release()
	switch {
	case p.prefix.pending():
		p.Piece, err = p.prefix.next(ctx)
		return err
	case p.at == p.Next:
		return io.EOF
	case p.first.Parts != nil:
		p.Piece, p.first = p.first, Piece{}
	default:
		p.Piece, err = p.fetchNext(ctx)
		if err != nil {
			return err
		}
		if err = p.checkStart(&p.Piece); err != nil {
			return err
		}
	}
	if p.Copy && p.Free == nil {
		p.Parts, p.Blocks = [][]byte{bytes.Join(p.Parts, nil)}, nil
	}
	p.at += p.Size()
	return nil
}

// checkStart removes and checks the byte of a first piece that precedes the page.
func (p *Page) checkStart(first *Piece) error {
	if p.lookback == 0 {
		return nil
	}
	p.lookback = 0
	if !first.dropMessageEnd() {
		first.Release()
		return fmt.Errorf("%w: %s is inside a message", stream.ErrOffset, p.Info.At(p.From))
	}
	return nil
}

// Last reports whether the current piece is the last one.
func (p *Page) Last() bool { return p.at == p.Next && !p.prefix.pending() }

// Remaining returns the number of bytes after the current piece.
func (p *Page) Remaining() uint64 { return p.Next - p.at }

// Extend adds new bytes to a page that ends at the tail.
func (p *Page) Extend(data []byte, tail uint64) {
	if len(data) > 0 {
		p.first.Parts = append(p.first.Parts, data)
	}
	p.Next, p.Info.Tail = tail, tail
}

// Release ends the use of the page. It may be called on a nil page and more than once.
func (p *Page) Release() {
	if p == nil {
		return
	}
	p.Piece.Release()
	p.first.Release()
	p.prefix.content.Release()
	if p.rest != nil {
		p.rest.Close()
		p.rest = nil
	}
}

// UpToDate reports whether the page ends at the stream's current tail. It is false if Info may be
// stale.
func (p *Page) UpToDate() bool { return p.AtTail && p.Info.Age == 0 && !p.Info.Unconfirmed }

// Closed reports whether the page reaches the end of a closed stream.
func (p *Page) Closed() bool { return p.AtTail && p.Info.Closed }
