package cold

import (
	"bytes"
	"runtime"
	"slices"
	"testing"

	"ursula/core/cold/coldobject"
)

func packOne(t *testing.T, r coldobject.Range) *coldobject.Object {
	t.Helper()
	o, _, err := new(uploader).pack(t.Context(), coldobject.ID{Group: 1, Object: 1}, []coldobject.Range{r})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// The budget for uploads counts their bytes, so a flush must not take more for each message.
func TestAFlushOfTinyMessagesAllocatesLessThanTheirSize(t *testing.T) {
	data := bytes.Repeat([]byte("1,\n"), 1<<19)
	chunks := []Chunk{{Name: "v1/s", ID: 1, To: uint64(len(data)), Parts: [][]byte{data}, JSON: true}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	packOne(t, rangesOf(chunks)[0])
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > uint64(len(data)) {
		t.Errorf("%d bytes allocated to flush %d", allocated, len(data))
	}
}

func TestAFlushFindsMessageEndsAcrossParts(t *testing.T) {
	long := append(bytes.Repeat([]byte("7"), 200), ",\n"...)
	parts := [][]byte{[]byte("\n1,\n2"), []byte("2,"), []byte("\n"), long, []byte("33")}
	chunk := Chunk{Name: "v1/s", ID: 1, From: 10, To: 222, Parts: parts, JSON: true, Ends: []uint64{18}}
	ends := []uint64{11, 14, 18, 220}
	if got := RecordEnds(&chunk); !slices.Equal(got, ends) {
		t.Errorf("ends %d, want %d", got, ends)
	}
	got := packOne(t, rangesOf([]Chunk{chunk})[0])
	want := packOne(t, coldobject.Range{Name: "v1/s", ID: 1, From: 10, To: 222, Parts: parts, Ends: ends})
	if !bytes.Equal(bytes.Join(got.Parts, nil), bytes.Join(want.Parts, nil)) {
		t.Error("the object differs from the one that is built from a list of the ends")
	}
}
