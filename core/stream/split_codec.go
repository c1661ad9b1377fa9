package stream

import (
	"encoding/binary"
	"fmt"
	"io"

	"ursula/core/stream/slot"
)

// What a snapshot says of splits.

func appendShare(dst []byte, s slot.Share) []byte {
	for _, v := range [...]uint32{s.Groups, s.Root, s.Parts, s.Part} {
		dst = binary.AppendUvarint(dst, uint64(v))
	}
	return dst
}

func (d *decoder) share() slot.Share {
	s := slot.Share{Groups: d.uint32(), Root: d.uint32(), Parts: d.uint32(), Part: d.uint32()}
	if !s.Sound() {
		d.fail()
	}
	return s
}

func (d *decoder) uint32() uint32 {
	v := d.uvarint()
	if v > 1<<32-1 {
		d.fail()
	}
	return uint32(v)
}

func (s *slots) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendShare(dst, s.share), uint64(s.lender))
	dst = binary.AppendUvarint(dst, uint64(len(s.given)))
	for _, g := range s.given {
		dst = binary.AppendUvarint(appendShare(dst, g.Share), uint64(g.Group))
	}
	return dst
}

func (d *decoder) slots() slots {
	s := slots{share: d.share(), lender: d.uint32()}
	for range d.count(5) {
		s.given = append(s.given, Given{d.share(), d.uint32()})
	}
	return s
}

func (l *loan) append(dst []byte) []byte {
	return appendUints(binary.AppendUvarint(dst, uint64(l.group)), l.objects)
}

func (h *Half) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(h.Group))
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, h.Index), h.Term)
	return appendStrings(dst, h.Voters)
}

func (d *decoder) half() *Half {
	return &Half{Group: d.uint32(), Index: d.uvarint(), Term: d.uvarint(), Voters: d.strings()}
}

// read reads the state, which has no half itself.
func (h *Half) read(r io.Reader) error {
	m, err := readSnapshot(r)
	if err != nil {
		return err
	}
	if m.half != nil {
		return fmt.Errorf("snapshot of a half: %w", ErrCodec)
	}
	h.state = m.Freeze()
	h.live.Store(m)
	return nil
}

func appendStrings(dst []byte, vs []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(vs)))
	for _, v := range vs {
		dst = appendBytes(dst, v)
	}
	return dst
}

func (d *decoder) strings() []string {
	vs := make([]string, d.count(1))
	for i := range vs {
		vs[i] = string(d.bytes())
	}
	return vs
}
