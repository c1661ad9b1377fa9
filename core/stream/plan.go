package stream

import (
	"encoding/binary"
	"fmt"
	"strings"

	"ursula/core/stream/ring"
)

// Span is a part of a read plan. Exactly one of three fields says where its bytes are: Hot (in
// memory), Cold (in a cold object) or Inherited (in a fork's source).
type Span struct {
	From uint64
	To   uint64

	Hot [][]byte // shares the stream's memory; never changes
	// Blocks are the large allocations that Hot points into; nil in a plan from another node.
	Blocks    []*ring.Block
	Cold      *Cold
	Inherited *Fork // read [From, To) of Inherited.Source, incarnation SourceID
}

// Cold is the location of a span in a cold object. It is complete, so it stays valid when the
// stream moves to another group.
type Cold struct {
	Group  uint32 // group that made the plan; object numbers are specific to a group
	Object uint64 // object number in Group (see ObjectOwner)
	Offset uint64 // offset of the span's first byte in the object
}

// Plan lists the locations of the bytes [From, To) of a stream, in order and without gaps. Building
// a plan copies no bytes and never waits.
type Plan struct {
	Info  Info
	From  uint64
	To    uint64
	Spans []Span
	Ends  []uint64 // end positions of the appends in memory; set only if the caller asks for them
}

// AtTail reports whether the plan reaches the tail.
func (p *Plan) AtTail() bool { return p.To == p.Info.Tail }

// planVersion is the version of the encoding in which a plan is sent to a node without a replica of
// the group (docs/internals/formats/forward.md).
const planVersion = 1

// foldedPlanVersion replaces planVersion if the stream has a fold, which then follows the Info.
const foldedPlanVersion = 2

// The forms of a span.
const (
	spanHot = iota
	spanCold
	spanInherited
)

// AppendPlan appends the encoding of a plan to dst, including the content of its hot spans. It
// omits the group, which the receiver has named in its query.
func AppendPlan(dst []byte, p *Plan) []byte {
	if f := p.Info.Fold; f != nil {
		dst = appendFold(appendInfo(append(dst, foldedPlanVersion), &p.Info), f)
	} else {
		dst = appendInfo(append(dst, planVersion), &p.Info)
	}
	dst = binary.AppendUvarint(dst, p.From)
	dst = binary.AppendUvarint(dst, uint64(len(p.Spans)))
	for i := range p.Spans {
		dst = appendSpan(dst, &p.Spans[i])
	}
	if len(p.Ends) > 0 {
		dst = appendUints(dst, p.Ends)
	}
	return dst
}

func appendSpan(dst []byte, s *Span) []byte {
	dst = binary.AppendUvarint(dst, s.To)
	switch {
	case s.Cold != nil:
		return binary.AppendUvarint(binary.AppendUvarint(append(dst, spanCold), s.Cold.Object), s.Cold.Offset)
	case s.Inherited != nil:
		return appendFork(append(dst, spanInherited), s.Inherited)
	}
	dst = append(dst, spanHot)
	for _, part := range s.Hot {
		dst = append(dst, part...)
	}
	return dst
}

// DecodePlan decodes buf, which must hold exactly one plan of a group. The spans alias buf, which
// must not be modified afterwards. The Info is copied, because live readers hold it for a long
// time, and an alias would keep all of buf in memory.
func DecodePlan(group uint32, buf []byte) (p Plan, err error) {
	d := Decoder{buf: buf}
	version := d.byte()
	if version != planVersion && version != foldedPlanVersion {
		return p, fmt.Errorf("plan: %w", ErrCodec)
	}
	p.Info = *d.info()
	if version == foldedPlanVersion {
		p.Info.Fold = d.fold()
	}
	p.Info.Name, p.Info.ContentType = Name(strings.Clone(string(p.Info.Name))), strings.Clone(p.Info.ContentType)
	p.Info.Fork, p.Info.Snapshot = p.Info.Fork.clone(), p.Info.Snapshot.clone()
	p.From = d.Uvarint()
	p.To = p.From
	for range d.Count(2) {
		p.add(d.span(group, p.To))
	}
	if len(d.buf) > 0 {
		p.Ends = d.uints()
	}
	if d.err != nil || len(d.buf) > 0 {
		return Plan{}, fmt.Errorf("plan: %w", ErrCodec)
	}
	return p, nil
}

func (d *Decoder) span(group uint32, from uint64) Span {
	s := Span{From: from, To: d.Uvarint()}
	form := d.byte()
	if s.To < from {
		d.Fail()
	}
	switch form {
	case spanHot:
		if s.To-from > uint64(len(d.buf)) {
			d.Fail()
			return s
		}
		s.Hot = [][]byte{d.buf[:s.To-from]}
		d.buf = d.buf[s.To-from:]
	case spanCold:
		s.Cold = &Cold{Group: group, Object: d.Uvarint(), Offset: d.Uvarint()}
	case spanInherited:
		s.Inherited = d.fork()
	default:
		d.Fail()
	}
	return s
}
