package coldobject

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"ursula/core/base/formats"
	"ursula/core/stream"
)

// TestDecodeIndexRefuses damages one field of an entry at a time, behind the
// checksum, as a faulty writer would.
func TestDecodeIndexRefuses(t *testing.T) {
	good := Entry{Name: "v1/a", ID: 1, From: 5, To: 9, Offset: 2, ends: []byte{1, 3}}
	if _, err := decodeIndex(encodeIndex([]Entry{good}), 1, 6); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Entry){
		"no name":          func(e *Entry) { e.Name = "" },
		"long name":        func(e *Entry) { e.Name = stream.Name(make([]byte, stream.MaxStoredNameBytes+1)) },
		"empty range":      func(e *Entry) { e.To = e.From },
		"backwards":        func(e *Entry) { e.To = e.From - 1 },
		"beyond the data":  func(e *Entry) { e.Offset = 3 },
		"offset too large": func(e *Entry) { e.Offset = MaxData + 1 },
		"from too large":   func(e *Entry) { e.From, e.To = stream.MaxOffset+1, stream.MaxOffset+2 },
		"to too large":     func(e *Entry) { e.From, e.To = stream.MaxOffset-1, stream.MaxOffset+1 },
		"end beyond to":    func(e *Entry) { e.ends = []byte{1, 4} },
		"end repeats":      func(e *Entry) { e.ends = []byte{1, 0} },
		"end is cut":       func(e *Entry) { e.ends = []byte{0x81} },
		"end is 11 bytes":  func(e *Entry) { e.ends = []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01") },
		"end wraps around": func(e *Entry) { e.ends = []byte("\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01") },
	} {
		e := good
		change(&e)
		if _, err := decodeIndex(encodeIndex([]Entry{e}), 1, 6); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDecodeIndexRefusesDisorder(t *testing.T) {
	a := Entry{Name: "v1/a", ID: 1, From: 0, To: 4}
	b := Entry{Name: "v1/a", ID: 1, From: 3, To: 5}
	for name, entries := range map[string][]Entry{"overlap": {a, b}, "twice": {a, a}, "backwards": {b, a}} {
		if _, err := decodeIndex(encodeIndex(entries), 2, 6); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
	trailing := append(encodeIndex([]Entry{a}), 0)
	if _, err := decodeIndex(trailing, 1, 6); !errors.Is(err, ErrFormat) {
		t.Errorf("trailing byte: %v", err)
	}
	for _, ranges := range []int{0, 2, 1 << 30} {
		if _, err := decodeIndex(encodeIndex([]Entry{a}), ranges, 6); !errors.Is(err, ErrFormat) {
			t.Errorf("%d ranges counted: %v", ranges, err)
		}
	}
}

// TestOtherVersionsAreRefused seals a block and a footer correctly, in another version.
func TestOtherVersionsAreRefused(t *testing.T) {
	id, payload := ID{Group: 1, Object: 2}, []byte("data")
	block := append(make([]byte, headerSize), payload...)
	sealBlock(block, id, 0, versionPlain, len(payload), checksum(payload))
	if _, err := openBlock(block, id, 0, versionPlain); err != nil {
		t.Fatal(err)
	}
	block[4]++
	binary.LittleEndian.PutUint32(block, blockSum(checksum(payload), id, 0, block))
	if _, err := openBlock(block, id, 0, versionPlain); !errors.Is(err, ErrFormat) {
		t.Errorf("a block: %v", err)
	}
	foot := footer{version: versionZstd, id: id}.encode()
	foot[4]++
	binary.LittleEndian.PutUint32(foot, checksum(foot[4:]))
	if _, err := decodeFooter(foot, id, footerSize); !errors.Is(err, formats.ErrNewer) {
		t.Errorf("a footer: %v", err)
	}
}

// A later version begins with a block table too. Its checksum tells it from a damaged version
// field, wherever a read begins.
func TestANewerObjectIsNotDamaged(t *testing.T) {
	id := ID{Group: 1, Object: 2}
	object := append(make([]byte, headerSize), bytes.Repeat([]byte("unknown "), BlockSize)...)
	sealBlock(object, id, tableBlock, versionZstd+1, 100, checksum(object[headerSize:][:100]))
	object = append(object, footer{version: versionZstd + 1, id: id}.encode()...)
	errs := func() map[string]error {
		_, first := Read(t.Context(), Memory(object), id, 0, 1, make([]byte, stride))
		_, later := Read(t.Context(), Memory(object), id, 2*BlockSize, 1, make([]byte, stride))
		return map[string]error{"the first block": first, "a later block": later, "all of it": Verify(t.Context(), id, object)}
	}
	for read, err := range errs() {
		if !errors.Is(err, formats.ErrNewer) || IsCorrupt(err) {
			t.Errorf("%s: %v", read, err)
		}
	}
	object[4]++
	object[len(object)-footerSize+4]++
	for read, err := range errs() {
		if errors.Is(err, formats.ErrNewer) || !IsCorrupt(err) {
			t.Errorf("%s, with a damaged version: %v", read, err)
		}
	}
}
