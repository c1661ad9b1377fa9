package wire

import (
	"encoding/binary"
	"fmt"
)

// Fields encodes or decodes the fields of a message, one method call each, so that one
// function for each message does both. After the first error it does nothing.
type Fields struct {
	B       []byte // written so far, or left to read
	Reading bool   // the methods take fields from the front of B and set their arguments
	Err     error
}

// Fail records that a field is malformed.
func (f *Fields) Fail(what string) {
	if f.Err == nil {
		f.Err = fmt.Errorf("%w: %s", ErrMalformed, what)
	}
	f.B = nil
}

// Uint is an unsigned varint.
func (f *Fields) Uint(v *uint64) {
	if !f.Reading {
		f.B = binary.AppendUvarint(f.B, *v)
		return
	}
	n, size := binary.Uvarint(f.B)
	if size <= 0 {
		f.Fail("number")
		return
	}
	*v, f.B = n, f.B[size:]
}

// Byte is a single byte.
func (f *Fields) Byte(v *byte) {
	switch {
	case !f.Reading:
		f.B = append(f.B, *v)
	case len(f.B) == 0:
		f.Fail("byte")
	default:
		*v, f.B = f.B[0], f.B[1:]
	}
}

// Bytes is a length and as many bytes. Reading, it sets v to a part of B, or to nil if
// there are none.
func (f *Fields) Bytes(v *[]byte) {
	n := uint64(len(*v))
	f.Uint(&n)
	if !f.Reading {
		f.B = append(f.B, *v...)
		return
	}
	if n > uint64(len(f.B)) {
		f.Fail("length")
		return
	}
	*v = nil
	if n > 0 {
		*v, f.B = f.B[:n:n], f.B[n:]
	}
}

// Text is a string, encoded like Bytes.
func (f *Fields) Text(v *string) {
	b := []byte(*v)
	f.Bytes(&b)
	if f.Reading {
		*v = string(b)
	}
}

// Bits packs up to eight conditions into a byte. Writing, it only reads them: several
// goroutines may encode one message.
func (f *Fields) Bits(conditions ...*bool) {
	var v byte
	for i, c := range conditions {
		if !f.Reading && *c {
			v |= 1 << i
		}
	}
	f.Byte(&v)
	for i, c := range conditions {
		if f.Reading {
			*c = v&(1<<i) != 0
		}
	}
}

// Count is the length of a list whose elements take at least size bytes each. Reading, it
// refuses a length beyond what arrived, before the caller allocates memory for it.
func (f *Fields) Count(n, size int) int {
	v := uint64(n)
	f.Uint(&v)
	if f.Reading && v > uint64(len(f.B)/size) {
		f.Fail("count")
		return 0
	}
	return int(v)
}
