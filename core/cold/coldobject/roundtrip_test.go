package coldobject

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// faultyEncoder has a fault in one of its calls.
type faultyEncoder struct {
	*zstd.Encoder
	before int // correct calls before the fault
	fault  func(e *zstd.Encoder, src, dst []byte) []byte
}

func (e *faultyEncoder) EncodeAll(src, dst []byte) []byte {
	e.before--
	if e.before == -1 {
		return e.fault(e.Encoder, src, dst)
	}
	return e.Encoder.EncodeAll(src, dst)
}

func TestAFaultOfTheEncoderLeavesTheObjectUncompressed(t *testing.T) {
	data := bytes.Repeat([]byte("ab"), BlockSize)
	faults := map[string]func(e *zstd.Encoder, src, dst []byte) []byte{
		"undecodable": func(e *zstd.Encoder, src, dst []byte) []byte {
			dst = e.EncodeAll(src, dst)
			return dst[:len(dst)-1]
		},
		"shorter": func(e *zstd.Encoder, src, dst []byte) []byte { return e.EncodeAll(src[1:], dst) },
		"other bytes": func(e *zstd.Encoder, src, dst []byte) []byte {
			src = bytes.Clone(src)
			src[len(src)-1]++
			return e.EncodeAll(src, dst)
		},
	}
	for name, fault := range faults {
		for call, part := range []string{"first block", "second block", "index"} {
			size := uint64(len(data))
			o, err := Build(nil, ID{Object: 1}, []Range{{Name: "v1/a", ID: 1, To: size, Parts: [][]byte{data}}})
			if err != nil {
				t.Fatal(err)
			}
			plain := bytes.Join(o.Parts, nil)
			err = o.compress(func() encoder { return &faultyEncoder{newEncoder(), call, fault} })
			if err == nil || o.Size != int64(len(plain)) || !bytes.Equal(bytes.Join(o.Parts, nil), plain) {
				t.Errorf("%s, %s: %d of %d bytes, %v", name, part, o.Size, len(plain), err)
			}
			if err := o.Compress(); err != nil || o.Size >= int64(len(plain)) {
				t.Errorf("without a fault: %d bytes, %v", o.Size, err)
			}
		}
	}
}
