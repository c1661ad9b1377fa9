package sse_test

import (
	"bytes"
	"errors"
	"math"
	"strings"
	"testing"

	"ursula/core/httpapi/sse"
	"ursula/core/stream"
)

// collector is a sink that keeps what it gets, and then fails with err.
type collector struct {
	got    []byte
	spills int
	err    error
}

func (c *collector) Spill(p []byte) error {
	c.got = append(c.got, p...)
	c.spills++
	return c.err
}

func TestASmallBufferChangesNoEvent(t *testing.T) {
	last := stream.Offset{Position: stream.MaxOffset, Incarnation: 7}
	control := sse.Control{
		Next: last, Cursor: math.MaxUint64, UpToDate: true,
		Records: &sse.Records{First: math.MaxUint64, Next: math.MaxUint64},
	}
	for encoding, unit := range map[sse.Encoding]string{sse.Text: "\n a\r\r\n", sse.JSON: "1,\n", sse.Base64: "\xff"} {
		for n := 1; n < 2*sse.MinBuffer; n++ {
			data := []byte(strings.Repeat(unit, n))
			parts := split(data, uint16(n*977))
			want := sse.AppendControl(sse.AppendData(nil, encoding, parts, last), control)
			var sink collector
			w := sse.Writer{Buffer: make([]byte, 0, sse.MinBuffer), Sink: &sink}
			w.Data(encoding, parts, last)
			w.Control(control)
			if got := append(sink.got, w.Buffer...); !bytes.Equal(got, want) || cap(w.Buffer) != sse.MinBuffer {
				t.Fatalf("%d times %q through %d bytes: %q, want %q", n, unit, cap(w.Buffer), got, want)
			}
			if len(want) <= sse.MinBuffer && sink.spills > 0 {
				t.Fatalf("%d times %q: events that fit into the buffer were spilled", n, unit)
			}
			framing := len(sse.AppendControl(sse.AppendData(nil, sse.JSON, nil, last), control))
			if size := len(want) - framing; size > encoding.Size(data) || size > encoding.MaxSize(len(data)) {
				t.Fatalf("%d times %q take %d bytes, more than their bounds", n, unit, size)
			}
		}
	}
}

func TestNothingIsSpilledAfterAnError(t *testing.T) {
	sink := collector{err: errors.New("the client has left")}
	w := sse.Writer{Buffer: make([]byte, 0, sse.MinBuffer), Sink: &sink}
	w.Bytes(make([]byte, 10*sse.MinBuffer))
	if w.Err != sink.err || sink.spills != 1 {
		t.Errorf("%d spills, %v", sink.spills, w.Err)
	}
}
