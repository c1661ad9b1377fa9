package coldobject_test

import (
	"bytes"
	"context"
	"math/rand/v2"

	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

var id = coldobject.ID{Group: 3, Object: 0x1f}

// tester is what *testing.T, *testing.B and *rapid.T have in common here.
type tester interface {
	Context() context.Context
	Fatal(args ...any)
	Helper()
}

// memory is an object in memory.
type memory []byte

func (m memory) ReadAt(_ context.Context, dst []byte, offset int64) (int, error) {
	return bytes.NewReader(m).ReadAt(dst, offset)
}

func build(t tester, id coldobject.ID, ranges []coldobject.Range) (*coldobject.Object, memory) {
	t.Helper()
	s, err := coldobject.Build(nil, id, ranges)
	if err != nil {
		t.Fatal(err)
	}
	return s, bytes.Join(s.Parts, nil)
}

// compress is build with compression.
func compress(t tester, id coldobject.ID, ranges []coldobject.Range) (*coldobject.Object, memory) {
	t.Helper()
	s, _ := build(t, id, ranges)
	if err := s.Compress(); err != nil {
		t.Fatal(err)
	}
	return s, bytes.Join(s.Parts, nil)
}

// noise returns bytes that do not compress.
func noise(seed, n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return string(b)
}

func read(t tester, object memory, offset, length uint64) ([]byte, error) {
	t.Helper()
	buf := make([]byte, coldobject.Space(offset, length))
	parts, err := coldobject.Read(t.Context(), object, id, offset, length, buf)
	return bytes.Join(parts, nil), err
}

// text is a range with one record.
func text(name stream.Name, id, from uint64, data string) coldobject.Range {
	to := from + uint64(len(data))
	return coldobject.Range{Name: name, ID: id, From: from, To: to, Parts: [][]byte{[]byte(data)}, Ends: []uint64{to}}
}
