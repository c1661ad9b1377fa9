package clients

import (
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// Write is one change of an Owned stream, and stands for the state after it. The writes to a name
// form a tree, which branches where a restore has lost some. The zero Write is a stream that does
// not exist.
type Write struct {
	linear.Op // the operation, with its expected response

	Before *Write // the previous write to the name
	Life   *Write // the creation of the stream; nil if the stream does not exist
	Forked *Write // state of the source, if this write creates a fork
	// Record is the last write that has added bytes. It is this one, unless this is a fork's
	// creation or a deletion.
	Record *Write
	Count  int // number of records up to Record

	Attempts int           // how often the write was sent
	Took     time.Duration // duration of all attempts
	Offset   string        // the stream's end offset, according to the response
	// From and ETag are the offset and the ETag of a page that has only this append. Both are empty
	// if none was read.
	From, ETag string

	forkAt string // the offset in the source
}

// creation returns a write that creates a stream with a first record.
func (w *Write) creation(name string, token linear.Token) *Write {
	size := recordSize(name, 1)
	next := &Write{Before: w, Count: 1,
		Stream: name, Kind: linear.Create, Token: token, Size: size, Inherits: []linear.Token{token}, Base: int64(size), Tail: int64(size)}
	next.Life, next.Record = next, next
	return next
}

// fork returns a write that creates a fork at the tail of source. The token only names the fork's
// producer.
func (w *Write) fork(name string, token linear.Token, source *Write) *Write {
	next := &Write{Before: w, Forked: source, Record: source.Record, Count: source.Count,
		Stream: name, Kind: linear.Create, Token: token, Source: source.Stream, Base: source.Tail, Tail: source.Tail}
	for r := source.Record; r != nil; r = r.PreviousRecord() {
		next.Inherits = append(next.Inherits, r.Token)
	}
	slices.Reverse(next.Inherits)
	next.Life = next
	return next
}

// appended returns a write that appends a record as the stream's producer.
func (w *Write) appended(token linear.Token, closes bool) *Write {
	size := recordSize(w.Stream, w.Count+1)
	next := &Write{Before: w, Life: w.Life, Count: w.Count + 1,
		Stream: w.Stream, Kind: linear.Append, Token: token, Size: size, Producer: 1, Closes: closes, Tail: w.Tail + int64(size)}
	next.Record = next
	if w.Kind == linear.Append {
		next.Seq = w.Seq + 1
	}
	return next
}

// recordSize depends only on the stream and record number, so records that replace lost ones have
// different bytes at the same positions.
func recordSize(name string, count int) int {
	hash := int(crc32.ChecksumIEEE(fmt.Append(nil, name, count)))
	if hash%7 == 0 {
		return 40<<10 + hash%500 // fills journal segments and cold objects
	}
	return linear.MinSize + hash%500
}

// PreviousRecord returns the record before this one in the stream's content, or nil.
func (w *Write) PreviousRecord() *Write {
	if w.Kind != linear.Append {
		return nil
	}
	return w.Before.Record
}

// Body returns the bytes of a record.
func (w *Write) Body() []byte { return linear.Payload(w.Token, w.Size) }

// Content returns all bytes of the stream.
func (w *Write) Content() []byte {
	content := make([]byte, w.Tail)
	for r := w.Record; r != nil; r = r.PreviousRecord() {
		copy(content[r.Tail-int64(r.Size):], r.Body())
	}
	return content
}

// Fields returns the headers of an append. Each incarnation of a stream has its own producer.
func (w *Write) Fields() []wire.Field {
	fields := wire.Producer(fmt.Sprint("producer-", w.Life.Token), 0, w.Seq)
	if w.Closes {
		fields = append(fields, wire.Closing())
	}
	return fields
}

// Explains checks a read of the whole stream against the history that ends with this write.
func (w *Write) Explains(reply wire.Reply) error {
	notes, read := &historyLog{}, linear.Op{Stream: w.Stream, Kind: linear.Read}
	notes.complete(&read, reply, nil)
	if read.Outcome != linear.OK && read.Outcome != linear.Absent {
		return fmt.Errorf("%w: %v", errAnswer, reply)
	}
	ops := []linear.Op{read}
	for at := w; w.Life != nil && at != w.Life.Before; at = at.Before {
		ops = append(ops, at.Op)
		ops[len(ops)-1].Outcome = linear.OK
	}
	slices.Reverse(ops)
	for i := range ops { // one writer's operations do not overlap
		ops[i].Invoked, ops[i].Returned = time.Duration(2*i), time.Duration(2*i+1)
	}
	return problems(&linear.History{Ops: ops}, notes.violations)
}

func (w *Write) String() string {
	if w.Life == nil {
		return "absent"
	}
	return fmt.Sprintf("%d bytes up to %v", w.Tail, w.Record.Token)
}
