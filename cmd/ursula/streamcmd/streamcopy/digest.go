package streamcopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"slices"

	"ursula/core/client"
)

// ownOffset is a State message whose writer has set headers.offset. The content has the message
// without that.
type ownOffset struct {
	position int64
	message  []byte
}

// ownOffsets are in the order of their positions.
type ownOffsets []ownOffset

// from returns the messages from a position on.
func (o ownOffsets) from(position int64) ownOffsets {
	i, _ := slices.BinarySearchFunc(o, position, func(m ownOffset, p int64) int { return cmp.Compare(m.position, p) })
	return o[i:]
}

// before returns the messages before a position.
func (o ownOffsets) before(position int64) ownOffsets { return o[:len(o)-len(o.from(position))] }

// digest is a hash of some content, and of the offsets that its writers have set.
type digest struct {
	data   hash.Hash
	own    [sha256.Size]byte
	hidden bool // a server has hidden such offsets behind its own
}

func newDigest() digest { return digest{data: sha256.New()} }

func (d *digest) add(data []byte, owned ownOffsets) {
	d.data.Write(data)
	for _, m := range owned {
		d.own = sha256.Sum256(fmt.Appendf(nil, "%s%d %s", d.own[:], m.position, m.message))
	}
}

// sum returns the digest of the first n bytes of content after an offset, or of as many as the
// stream has.
func (h head) sum(ctx context.Context, at client.Offset, n int64) (digest, error) {
	for d, position := newDigest(), int64(0); ; {
		page, err := h.read(ctx, at, pageBytes)
		if err != nil {
			return d, err
		}
		size := min(n-position, int64(len(page.Data)))
		d.add(page.Data[:size], page.ownOffsets(position).before(n))
		position, at, d.hidden = position+size, page.Next, d.hidden || page.added
		if position == n || page.isLast() {
			return d, nil
		}
	}
}

func (d digest) sameData(e digest) bool    { return bytes.Equal(d.data.Sum(nil), e.data.Sum(nil)) }
func (d digest) sameOffsets(e digest) bool { return d.hidden || e.hidden || d.own == e.own }
