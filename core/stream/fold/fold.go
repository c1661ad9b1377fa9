// Package fold compacts the messages of a State stream by type and key.
//
// A fold is a subsequence of the messages. A client that starts with no rows gets the same rows from it as from all
// messages, whether its updates replace a row (MaterializedState) or merge into it (StreamDB), and whether it obeys a
// reset or ignores it. That stays true if more messages follow. A fold keeps:
//   - the last write of each row and the last write of each of its fields, unless a later message deletes the row;
//   - the last message of each control;
//   - the last message of each type, and the last one before the reset. StreamDB fails at a reset unless each of its
//     collections had a message before;
//   - every message that it does not understand;
//   - a row's last delete, if a message that stays for one of these reasons may have written the row.
//
// Input and output are in stored form (stream.FrameJSON). The output has no marks of appends (stream.MarkAppend). The package
// does not know streams, positions or storage.
package fold

import (
	"bytes"
	"errors"
	"slices"

	"ursula/core/stream"
)

// Limits bound a fold, and with it the memory of a Folder.
type Limits struct {
	Bytes  int // of the messages
	Fields int // in all rows together
}

// The limits of a server.
const (
	MaxBytes  = 16 << 20
	MaxFields = 1 << 20
)

// ErrTooLarge means that a fold would exceed its Limits.
var ErrTooLarge = errors.New("the live rows exceed the limit of a fold")

// Folder folds any number of messages. It buffers at most twice Limits.Bytes, and the argument of one Add.
type Folder struct {
	// Yield is called before each message of a pass, so that a long one can pause.
	Yield func()

	limits Limits
	buffer []byte // a fold, followed by new messages, of which the last may be incomplete
	folded int    // length of that fold
}

// NewFolder returns a Folder without messages.
func NewFolder(limits Limits) *Folder { return &Folder{limits: limits, Yield: func() {}} }

// minBatch is the fewest new bytes that are worth a pass over the buffer.
const minBatch = 1 << 20

// Add adds the next bytes, which may begin and end inside a message. After ErrTooLarge the Folder is of no further use.
func (f *Folder) Add(stored []byte) error {
	f.buffer = append(f.buffer, stored...)
	if len(f.buffer)-f.folded <= max(f.folded, min(minBatch, f.limits.Bytes)) {
		return nil
	}
	_, err := f.Fold()
	return err
}

// Fold returns the fold of the complete messages so far. It is valid until the next call of a method.
func (f *Folder) Fold() ([]byte, error) {
	whole := stream.CutJSON(f.buffer)
	rest := f.buffer[whole:]
	kept, err := selectMessages(f.buffer[:whole], f.limits, f.Yield)
	if err != nil || len(rest) > f.limits.Bytes {
		return nil, ErrTooLarge
	}
	out := f.buffer[:0] // no message moves forward
	for _, s := range kept {
		out = append(append(out, f.buffer[s.from:s.to]...), separator...)
	}
	f.buffer, f.folded = append(out, rest...), len(out)
	return out, nil
}

const separator = ",\n"

// span is the place of a message, without its separator.
type span struct{ from, to int }

// selectMessages returns the messages of the fold, in order. It goes from the last message to the first, so that it knows at
// each one what has become of its row.
func selectMessages(stored []byte, limits Limits, yield func()) ([]span, error) {
	s := selection{
		rows: map[rowID]*row{}, fields: map[field]struct{}{}, types: map[string]bool{}, controls: map[string]bool{},
		maxFields: limits.Fields,
	}
	for end := len(stored); end > 0; {
		yield()
		from := bytes.LastIndexByte(stored[:end-1], '\n') + 1
		text, _ := stream.CutMessage(stored[from:end])
		s.visit(parse(text), span{from, from + len(text)})
		if s.size > limits.Bytes || len(s.fields) > s.maxFields {
			return nil, ErrTooLarge
		}
		end = from
	}
	slices.SortFunc(s.kept, func(a, b span) int { return a.from - b.from })
	return s.kept, nil
}

// selection is what the messages after the current one have done. Its strings point into their text.
type selection struct {
	kept []span
	size int // of the kept messages, with their separators

	rows     map[rowID]*row
	fields   map[field]struct{} // that are written later
	types    map[string]bool    // that have a later message on this side of the reset
	controls map[string]bool
	deleted  []*row // whose deletes may still have to be kept

	maxFields int
}

type row struct {
	deleted bool
	delete  span // the last delete, unless that is kept
}

type field struct {
	row  *row
	name string
}

func (s *selection) keep(at span) {
	s.kept = append(s.kept, at)
	s.size += at.to - at.from + len(separator)
}

func (s *selection) keepDelete(r *row) {
	if r.delete != (span{}) {
		s.keep(r.delete)
		r.delete = span{}
	}
}

func (s *selection) visit(m parsed, at span) {
	switch m.kind {
	case kindWrite, kindDelete:
		s.visitChange(m, at)
	case kindControl:
		if !s.controls[m.control] {
			s.controls[m.control] = true
			s.keep(at)
			if m.control == controlReset {
				clear(s.types)
			}
		}
	case kindIrregular: // a client may take it for a write of any row
		for _, r := range s.deleted {
			s.keepDelete(r)
		}
		s.deleted = nil
		s.keep(at)
	case kindOther:
		s.keep(at)
	}
}

func (s *selection) visitChange(m parsed, at span) {
	lastOfType := !s.types[m.row.kind]
	if lastOfType {
		s.types[m.row.kind] = true
	}
	r, known := s.rows[m.row]
	if !known {
		r = new(row)
		s.rows[m.row] = r
	}
	switch {
	case r.deleted:
		if lastOfType {
			s.keep(at)
			s.keepDelete(r)
		}
	case m.kind == kindDelete:
		r.deleted, r.delete = true, at
		s.deleted = append(s.deleted, r)
		if lastOfType {
			s.keepDelete(r)
		}
	case s.addFields(r, m.value) || !known || lastOfType:
		s.keep(at)
	}
}

// addFields reports whether a value has a field that no later message writes.
func (s *selection) addFields(r *row, value []byte) bool {
	before := len(s.fields)
	for name := range fieldNames(value) {
		if s.fields[field{r, name}] = struct{}{}; len(s.fields) > s.maxFields {
			break
		}
	}
	return len(s.fields) > before
}

// HasChange reports whether one of some complete messages changes a row. That makes their stream a State stream.
func HasChange(stored []byte) bool {
	for line := range bytes.Lines(stored) {
		if text, _ := stream.CutMessage(line); parse(text).namesRow {
			return true
		}
	}
	return false
}
