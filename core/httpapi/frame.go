package httpapi

import (
	"sync"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// frame is the SSE encoding of one stream change: a data event and a control event in one slice.
// All readers share it, so it must not be modified.
type frame struct {
	// wire is nil for large text that consists mostly of line ends. Its events are up to six times
	// as large as the bytes that the change feed counts, so each reader encodes it through its
	// buffer.
	wire    []byte
	control int // index in wire where the control event starts; 0 if there is no data event
	// held is the number of bytes left out at the end of the data, because they are an incomplete
	// UTF-8 character.
	held int

	event   *stream.Event
	cursor  uint64
	once    sync.Once
	offsets *frame // see withOffsets

	charge *frameCharge // nil if wire has at most freeBody bytes
}

// isWhole reports whether wire has all data of the change.
func (f *frame) isWhole() bool { return f.wire != nil && f.held == 0 }

// withOffsets returns the frame of the same JSON messages for readers that get headers.offset.
func (f *frame) withOffsets() *frame {
	f.once.Do(func() {
		e := *f.event
		e.Data = e.WithOffsets(e.ID)
		f.offsets = encodeFrame(&e, sse.JSON, f.cursor)
	})
	return f.offsets
}

// encoder encodes a stream change for SSE. Its result is always a *frame. The result type is any
// because feed.Entry.Shared requires that signature.
type encoder func(*stream.Event) any

// frameEncoders holds the functions that turn a stream change into a frame: the SSE events that all
// live readers of the stream can share.
type frameEncoders struct {
	// current and legacy are indexed by sse.Encoding; legacy is for streams with the offset format
	// of release 0.1.
	current, legacy [3]encoder
	cursors         cursors
}

func newFrameEncoders(c cursors) *frameEncoders {
	return &frameEncoders{current: newEncoders(c.interval, false), legacy: newEncoders(c.interval, true), cursors: c}
}

// newEncoders returns one encoder for each sse.Encoding. If legacy is true, the events have legacy
// offsets.
//
// The encoders call interval to get the cursor value for each control event. That value is a
// counter that rises by one every cursorInterval. A client copies it into its next URL. So the URL
// changes over time, and a cache cannot keep answering with an old response (see cursors).
func newEncoders(interval func() uint64, legacy bool) [3]encoder {
	var encoders [3]encoder
	for i := range encoders {
		encoders[i] = func(e *stream.Event) any {
			if legacy {
				withLegacy := *e
				withLegacy.ID, e = stream.LegacyIncarnation, &withLegacy
			}
			return encodeFrame(e, sse.Encoding(i), interval())
		}
	}
	return encoders
}

func encodeFrame(e *stream.Event, encoding sse.Encoding, cursor uint64) *frame {
	f := &frame{event: e, cursor: cursor}
	if encoding == sse.Text && !e.Closed {
		f.held = store.UnfinishedRune(e.Data)
	}
	size := encoding.Size(e.Data) + eventOverhead
	if size > max(freeBody, maxFrameGrowth*len(e.Data)) {
		return f
	}
	next := stream.Offset{Position: e.To - uint64(f.held), Incarnation: e.ID}
	out := sse.Writer{Buffer: make([]byte, 0, size)}
	writeData(&out, encoding, [][]byte{e.Data[:len(e.Data)-f.held]}, next)
	f.wire = out.Buffer
	f.control = len(f.wire)
	f.wire = sse.AppendControl(f.wire, sse.Control{Next: next, Cursor: cursor, UpToDate: true, Closed: e.Closed})
	if len(f.wire) > freeBody {
		f.charge = newFrameCharge()
	}
	return f
}

// maxFrameGrowth is the highest ratio of a large frame to its data.
const maxFrameGrowth = 2

// eventOverhead estimates the bytes of an SSE data event and its control event, not counting the
// stream data.
const eventOverhead = 300

// writeData writes an SSE data event. It writes nothing if all parts are empty.
func writeData(out *sse.Writer, encoding sse.Encoding, parts [][]byte, next stream.Offset) {
	for _, part := range parts {
		if len(part) > 0 {
			out.Data(encoding, parts, next)
			return
		}
	}
}
