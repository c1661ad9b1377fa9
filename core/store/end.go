package store

import (
	"bytes"
	"context"
	"unicode/utf8"

	"ursula/core/stream"
)

// searchBytes is the number of bytes searched for the end of a message at a time.
const searchBytes = 64 << 10

// end returns the last message or character boundary up to the position limit, or the end of the
// first message if that is later.
func (p *Page) end(ctx context.Context, limit uint64) (uint64, error) {
	switch {
	case p.Info.JSON:
		return p.messageEnd(ctx, limit)
	case stream.IsText(p.Info.ContentType):
		return p.characterEnd(ctx, limit)
	}
	return limit, nil
}

// messageEnd returns the last end of a message up to limit, or the first one after it.
func (p *Page) messageEnd(ctx context.Context, limit uint64) (end uint64, err error) {
	for to := limit; to > p.From && end == 0 && err == nil; {
		from := to - min(searchBytes, to-p.From)
		err = p.scan(ctx, from, to, func(at uint64, part []byte) bool {
			if n := stream.CutJSON(part); n > 0 {
				end = at + uint64(n)
			}
			return true
		})
		to = from
	}
	if end > 0 || err != nil {
		return end, err
	}
	err = p.scan(ctx, limit, p.Info.Tail, func(at uint64, part []byte) bool {
		end = at + uint64(len(part))
		n := bytes.IndexByte(part, '\n')
		if n >= 0 {
			end = at + uint64(n) + 1
		}
		return n < 0
	})
	return end, err
}

// characterEnd returns the last end of a character up to limit, or limit if there is none.
func (p *Page) characterEnd(ctx context.Context, limit uint64) (uint64, error) {
	var last []byte
	from := limit - min(utf8.UTFMax-1, limit-p.From)
	err := p.scan(ctx, from, limit, func(_ uint64, part []byte) bool {
		last = append(last, part...)
		return true
	})
	if end := limit - uint64(UnfinishedRune(last)); end > p.From {
		return end, err
	}
	return limit, err
}

// scan passes the parts of [from, to) to a visitor until it returns false. It does not fetch a
// range that is within the first piece.
func (p *Page) scan(ctx context.Context, from, to uint64, visit partVisitor) error {
	if to <= p.From+p.first.Size() {
		visit.visitRange(p.first.Parts, p.From, from, to)
		return nil
	}
	for more := true; more && from < to; {
		piece, err := p.fetchRest(ctx, from, to)
		if err != nil {
			return err
		}
		size := piece.Size()
		more = visit.visitRange(piece.Parts, from, from, to)
		piece.Release()
		from += size
	}
	return nil
}

// partVisitor gets a part and its position. It returns false if it needs no more.
type partVisitor func(at uint64, part []byte) (more bool)

// visitRange passes the bytes within [from, to) of parts that begin at start.
func (l partVisitor) visitRange(parts [][]byte, start, from, to uint64) (more bool) {
	for _, part := range parts {
		end := start + uint64(len(part))
		low, high := max(from, start), min(to, end)
		if low < high && !l(low, part[low-start:high-start]) {
			return false
		}
		start = end
	}
	return true
}

// UnfinishedRune returns the number of bytes, 0 to 3, of an incomplete character at the end of
// text. Bytes that no continuation can make valid do not count.
func UnfinishedRune(text []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(text); n++ {
		tail := text[len(text)-n:]
		if !utf8.RuneStart(tail[0]) {
			continue
		}
		if utf8.FullRune(tail) {
			return 0
		}
		return n
	}
	return 0
}
