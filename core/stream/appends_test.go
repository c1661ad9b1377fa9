package stream

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"
)

func TestMarkAppend(t *testing.T) {
	const before = "0,\n1,\n"
	for stored, want := range map[string]string{
		"":                           "",
		"{\"headers\":1},\n":         "{\"headers\":1},\n",
		"1,\n2,\n":                   "1,\n2,\n",
		"1,\n{\"headers\":1},\n3,\n": "1 ,\n{\"headers\":1} ,\n3,\n",
		"\" ,\",\n\"headers\",\n":    "\" ,\" ,\n\"headers\",\n",
	} {
		marked := MarkAppend([]byte(before+stored), len(before))
		if string(marked) != before+want || !bytes.Equal(AppendLines(nil, marked), AppendLines(nil, []byte(before+stored))) {
			t.Errorf("%q is marked as %q, want %q", stored, marked, want)
		}
	}
}

// A fold has other messages than the stream had at its positions, so the point of a fork may be
// inside one of them.
func TestOffsetsInAFoldIgnoreWhereTheStreamDiverged(t *testing.T) {
	const row = `{"headers":{"operation":"insert"}}` + messageEnd
	size := uint64(len(row))
	info := Info{ID: 2, Base: 105, History: &OffsetHistory{To: 105, Incarnation: 1}, Folded: true, Fold: &Fold{At: 100 + 2*size, Size: 2 * size, ID: 3}}
	var want string
	for _, o := range []Offset{{Position: 100 + size, Incarnation: 3}, {Position: 100 + 2*size, Incarnation: 2}} {
		want += `{"headers":{"operation":"insert","offset":"` + o.String() + `"}}` + messageEnd
	}
	if got := info.AppendWithOffsets(nil, []byte(row+row), 100, 0); string(got) != want {
		t.Errorf("%s, want\n%s", got, want)
	}
}

// The digest is that of the messages, and a trim erases them from it, although it lacks their
// marks.
func TestDigestOfMarkedMessages(t *testing.T) {
	for count := 2; count < 40; count++ {
		data := MarkAppend([]byte("\"headers\",\n"+strings.Repeat("7,\n", count-1)), 0)
		for trimmed := range uint64(count) + 1 {
			m := NewMachine(0)
			r, _ := m.Apply(&Command{Op: OpCreate, Name: "v1/s", ContentType: "application/json", Data: data, Expiry: Forever()}, nil)
			at, _ := SkipJSON(data, trimmed)
			if r, _ := m.Apply(&Command{Op: OpTrim, Name: "v1/s", ID: r.Info.ID, Position: uint64(at), Before: &trimmed, Automatic: true}, nil); r.Err != nil {
				t.Fatal(r.Err)
			}
			all, kept := []byte("\"headers\"\n"+strings.Repeat("7\n", count-1)), AppendLines(nil, data[at:])
			from, hashed := 0, all
			if len(all)%sha256.BlockSize > len(kept) {
				from, hashed = at, kept
			}
			if d := digestOf(m, "v1/s"); d.From != uint64(from) || d.Sum() != sha256.Sum256(hashed) {
				t.Fatalf("%d of %d trimmed: a wrong digest from %d on, want one from %d on", trimmed, count, d.From, from)
			}
		}
	}
}
