package feed

import (
	"encoding/binary"
	"errors"

	"ursula/core/stream"
)

// The messages of a sync; docs/internals/formats/tail-events.md has the layout.

type request struct {
	session     uint64
	open        bool // replace the caller's session with a new one
	add, remove []Key
}

type answer struct {
	known   bool // the session exists; otherwise the answer is empty
	spans   []span
	changes []stream.Event
}

// knowsPartial is set in the features of every answer. Without it, release 0.10 asks for all
// changes in place of its partial keys.
const knowsPartial = 1

// attributesShift is the bit offset of a count in an answer's features: how many of its last
// changes are changes of attributes.
const attributesShift = 32

// span states that a session has received the changes of all log entries in (After, Through] of a
// group that the node leads.
type span struct {
	Group          uint32
	After, Through uint64
}

// header begins both messages.
type header struct {
	Session       uint64 // session id; in an answer, the features of the node
	Flag          bool   // open, or known
	First, Second uint32 // the lengths of the two lists
}

// change precedes the name of a changed stream.
type change struct {
	ID, To       uint64
	Closed, Gone bool
	NameBytes    uint16
}

var errMessage = errors.New("feed: malformed sync message")

func (r *request) encode() []byte {
	return put(header{r.session, r.open, uint32(len(r.add)), uint32(len(r.remove))}, r.add, r.remove)
}

func decodeRequest(b []byte) (r request, err error) {
	h, b, err := decodeLists(b, &r.add, &r.remove)
	if err == nil && len(b) > 0 {
		err = errMessage
	}
	r.session, r.open = h.Session, h.Flag
	return r, err
}

func (a *answer) encode() []byte {
	changes, names := make([]change, 0, len(a.changes)), []byte(nil)
	add := func(attributes bool) (n uint64) {
		for _, e := range a.changes {
			if e.Attributes == attributes {
				changes, names = append(changes, change{e.ID, e.To, e.Closed, e.Gone, uint16(len(e.Name))}), append(names, e.Name...)
				n++
			}
		}
		return n
	}
	add(false)
	h := header{add(true)<<attributesShift | knowsPartial, a.known, uint32(len(a.spans)), uint32(len(a.changes))}
	return put(h, a.spans, changes, names)
}

func decodeAnswer(b []byte) (a answer, err error) {
	var changes []change
	h, b, err := decodeLists(b, &a.spans, &changes)
	for i, c := range changes {
		if int(c.NameBytes) > len(b) {
			return a, errMessage
		}
		name := stream.Name(b[:c.NameBytes])
		a.changes = append(a.changes, stream.Event{
			Name: name, ID: c.ID, From: c.To, To: c.To, Closed: c.Closed, Gone: c.Gone,
			Attributes: uint64(len(changes)-i) <= h.Session>>attributesShift,
		})
		b = b[c.NameBytes:]
	}
	if err == nil && len(b) > 0 {
		err = errMessage
	}
	a.known = h.Flag
	return a, err
}

func put(values ...any) (b []byte) {
	for _, v := range values {
		b, _ = binary.Append(b, binary.LittleEndian, v) // fails only for types without a fixed size
	}
	return b
}

// decodeLists reads a header and its two lists, and returns what follows them.
func decodeLists[A, B any](b []byte, first *[]A, second *[]B) (h header, rest []byte, err error) {
	n, err := binary.Decode(b, binary.LittleEndian, &h)
	sizeA, sizeB := int64(h.First)*int64(binary.Size(new(A))), int64(h.Second)*int64(binary.Size(new(B)))
	b = b[n:]
	if err != nil || sizeA+sizeB > int64(len(b)) {
		return h, nil, errMessage
	}
	*first, *second = make([]A, h.First), make([]B, h.Second)
	_, errA := binary.Decode(b, binary.LittleEndian, *first)
	_, errB := binary.Decode(b[sizeA:], binary.LittleEndian, *second)
	return h, b[sizeA+sizeB:], errors.Join(errA, errB)
}
