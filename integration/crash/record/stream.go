// Package record judges whether a server kept its promises: it notes what
// clients sent and what was acknowledged, and compares that with what a later
// read of the stream gives back.
//
// It owns the payloads (every append is recognisable by its bytes), the note of
// each stream, and the list of faults. It does no input or output and knows no
// clock, so that planted faults can prove that it bites.
//
// The promises, with the fault that names a breach:
//
//   - an acknowledged append is there (lost), once (doubled), in the order in
//     which its writer sent it and in the order of the offsets that were
//     acknowledged (reordered);
//   - an append with an unknown outcome is there at most once;
//   - nothing else is there (invented), and no append in part (torn);
//   - bytes that a reader saw stay where they were (rewritten);
//   - offsets do not go back (receded);
//   - closed stays closed (reopened), deleted stays deleted (revived), created
//     stays created (vanished), and none of the three happens by itself;
//   - a fork begins with exactly the bytes that it inherited (disinherited);
//   - the number that a producer must send next is the one after the last that was
//     acknowledged (forgotten).
//
// A Stream is safe for concurrent use, except that Check and Settle want a
// moment in which no request is under way.
package record

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
)

// Outcome is what is known about a request.
type Outcome uint8

// The outcomes. A request that was refused for certain counts as None.
const (
	None    Outcome = iota // never asked for, or certain not to have happened
	Unknown                // asked for, and perhaps done
	Done                   // acknowledged, or seen in a later read
)

// Fate is the outcome of a change that a stream goes through once: its
// creation, closure or deletion.
type Fate struct {
	mu      *sync.Mutex
	outcome Outcome
}

// Ask notes that a request for the change is about to leave.
func (f *Fate) Ask() { f.set(max(f.get(), Unknown)) }

// Acknowledge notes that the server confirmed the change.
func (f *Fate) Acknowledge() { f.set(Done) }

// Refuse notes that the only request for the change was refused for certain.
func (f *Fate) Refuse() {
	if f.get() == Unknown {
		f.set(None)
	}
}

// Known says that the change has happened for certain.
func (f *Fate) Known() bool { return f.get() == Done }

func (f *Fate) get() Outcome {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.outcome
}

func (f *Fate) set(o Outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outcome = o
}

// Stream is the note of everything that clients did to one stream.
type Stream struct {
	Name                       string
	Creation, Closure, Removal Fate

	mu        sync.Mutex
	inherited []byte
	sends     map[ID]*Send
	seen      []byte // the longest content that a reader was given
	tail      string // the furthest offset that a reader was given
	found     []Fault
}

// NewStream makes the note of a stream that does not exist yet. inherited is
// what it starts with as a fork, nil for others.
func NewStream(name string, inherited []byte) *Stream {
	s := &Stream{Name: name, inherited: inherited, sends: map[ID]*Send{}}
	for _, fate := range []*Fate{&s.Creation, &s.Closure, &s.Removal} {
		fate.mu = &s.mu
	}
	return s
}

// Saw notes what a reader was given: the whole content up to some point, which
// must extend, or be a prefix of, what readers were given before. The caller
// must not change those bytes afterwards.
func (s *Stream) Saw(content []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	short, long := s.seen, content
	if len(long) < len(short) {
		short, long = long, short
	}
	if !bytes.HasPrefix(long, short) {
		s.note(Rewritten, "two readers were given different bytes")
	}
	s.seen = long[:len(long):len(long)]
}

// Forgot notes that the server contradicted a producer about its numbers.
func (s *Stream) Forgot(detail string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note(Forgotten, detail)
}

func (s *Stream) note(kind Kind, detail string) {
	s.found = append(s.found, Fault{s.Name, kind, detail})
}

// Send is the note of one append.
type Send struct {
	stream  *Stream
	id      ID
	outcome Outcome
	offset  string
	late    bool // sent, and not before, when the stream was known to be closed or deleted
}

// Send notes that an append is about to leave, for the first time or again.
// Note it before the request leaves, or an early reader seems to see too much.
func (s *Stream) Send(id ID) *Send {
	s.mu.Lock()
	defer s.mu.Unlock()
	send, again := s.sends[id]
	if !again {
		send = &Send{stream: s, id: id}
		s.sends[id] = send
	}
	if send.outcome == None {
		send.late = s.Closure.outcome == Done || s.Removal.outcome == Done
		send.outcome = Unknown
	}
	return send
}

// Acknowledge notes that the server confirmed the append. offset is where it
// ends; "" when the server did not say, as for a repeated append.
func (a *Send) Acknowledge(offset string) {
	a.stream.mu.Lock()
	defer a.stream.mu.Unlock()
	a.outcome = Done
	if offset != "" {
		a.offset = offset
	}
	if a.late {
		a.stream.note(Reopened, "append "+a.id.String()+" was accepted after the end")
	}
}

// Refuse notes that the append, sent for the first time, was refused for
// certain: it must never appear.
func (a *Send) Refuse() {
	a.stream.mu.Lock()
	defer a.stream.mu.Unlock()
	if a.outcome == Unknown {
		a.outcome = None
	}
}

// ID names one append: the writer and the number that the writer gave it.
// Writers are numbered over all streams; a writer's numbers rise.
type ID struct{ Writer, Seq int }

func (id ID) String() string { return fmt.Sprintf("w%d/%d", id.Writer, id.Seq) }

// headerSize is the length of "wwwww.sssssss.zzzzzz|".
const headerSize = 21

// MinPayload and MaxPayload bound the size of an append in bytes.
const (
	MinPayload = headerSize + 1
	MaxPayload = 999_999
)

var errTorn = errors.New("an append is not whole")

// Payload makes the bytes of an append. They state the append's ID and size, and
// are filled by a pattern of both, so that any mixture or cut shows.
func Payload(id ID, size int) []byte {
	size = min(max(size, MinPayload), MaxPayload)
	data := fmt.Appendf(make([]byte, 0, size), "%05d.%07d.%06d|", id.Writer, id.Seq, size)
	for i := len(data); i < size-1; i++ {
		data = append(data, 'a'+byte((id.Writer*7+id.Seq*3+i)%26))
	}
	return append(data, '\n')
}

// parse splits content into the appends that it is made of.
func parse(content []byte) ([]ID, error) {
	var ids []ID
	for at := 0; at < len(content); {
		id, size, err := first(content[at:])
		if err != nil {
			return ids, fmt.Errorf("at byte %d, after %d appends: %w", at, len(ids), err)
		}
		ids, at = append(ids, id), at+size
	}
	return ids, nil
}

func first(content []byte) (ID, int, error) {
	var id ID
	var size int
	if len(content) < headerSize {
		return id, 0, errTorn
	}
	if _, err := fmt.Sscanf(string(content[:headerSize]), "%05d.%07d.%06d|", &id.Writer, &id.Seq, &size); err != nil {
		return id, 0, errTorn
	}
	if len(content) < size || !bytes.Equal(content[:size], Payload(id, size)) {
		return id, 0, errTorn
	}
	return id, size, nil
}
