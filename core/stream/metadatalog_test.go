package stream_test

import (
	"fmt"
	"slices"
	"testing"

	"ursula/core/stream"
)

func setEntry(t *testing.T, m *stream.Machine, now int64, key string, value []byte) {
	t.Helper()
	batch := &stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: key, Value: value}}}
	if r, _ := m.Apply(&stream.Command{Op: stream.OpMetadata, Now: now, Metadata: batch}, nil); r.Err != nil {
		t.Fatal(r.Err)
	}
}

func TestChangedMetadataIsCompleteOrUnknown(t *testing.T) {
	m, otherHistory, value := stream.NewMachine(0), stream.NewMachine(0), []byte("x")
	setEntry(t, m, 1, "bucket/a", value)
	setEntry(t, otherHistory, 2, "bucket/z", value)
	stamp := m.MetadataStamp()
	for _, key := range []string{"bucket/c", "other", "bucket/b", "bucket/c"} {
		setEntry(t, m, 3, key, value)
	}
	setEntry(t, m, 3, "bucket/a", nil)
	if keys, known := m.ChangedMetadata("bucket/", stamp); !known || !slices.Equal(keys, []string{"bucket/a", "bucket/b", "bucket/c"}) {
		t.Errorf("after the first command: %v, %t", keys, known)
	}
	if keys, known := m.ChangedMetadata("bucket/", m.MetadataStamp()); !known || len(keys) > 0 {
		t.Errorf("after the last command: %v, %t", keys, known)
	}
	for _, foreign := range []stream.MetadataStamp{{}, otherHistory.MetadataStamp(), {Version: 99, Time: 3}} {
		if _, known := m.ChangedMetadata("bucket/", foreign); known {
			t.Errorf("%+v is known", foreign)
		}
	}
	for range 2048 {
		setEntry(t, m, 4, "other", value)
	}
	if _, known := m.ChangedMetadata("bucket/", stamp); known {
		t.Error("a stamp is known after the changes that follow it were dropped")
	}
}

func TestCountMetadata(t *testing.T) {
	m := stream.NewMachine(0)
	for i := range 100 {
		setEntry(t, m, 1, fmt.Sprint("bucket/", i), []byte("x"))
	}
	setEntry(t, m, 1, "a", []byte("x"))
	setEntry(t, m, 1, "buckets", []byte("x"))
	for prefix, want := range map[string]int{"": 102, "bucket/": 100, "bucket/1": 11, "aa": 0, "z": 0} {
		if got := m.CountMetadata(prefix); got != want {
			t.Errorf("%q: %d, want %d", prefix, got, want)
		}
	}
}
