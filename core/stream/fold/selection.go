package fold

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

const separator = ",\n"

// result collects the messages of a fold, in any order.
type result struct {
	limits   Limits
	text     []byte // the messages, with separators
	messages []keptMessage
	fields   int
}

type keptMessage struct {
	at       int64 // position in the source
	from, to int32 // range in result.text
}

func (r *result) keep(text []byte, at int64) error {
	from := len(r.text)
	if from+len(text)+len(separator) > r.limits.Bytes {
		return ErrTooLarge
	}
	r.text = append(append(r.text, text...), separator...)
	r.messages = append(r.messages, keptMessage{at, int32(from), int32(len(r.text))})
	return nil
}

// join returns the messages in the order of the source.
func (r *result) join() []byte {
	slices.SortFunc(r.messages, func(a, b keptMessage) int { return cmp.Compare(a.at, b.at) })
	joined := make([]byte, 0, len(r.text))
	for _, m := range r.messages {
		joined = append(joined, r.text[m.from:m.to]...)
	}
	return joined
}

// selection is one pass over the source. It knows what the messages after the current one have done
// to its partition of the rows. The first pass also keeps the messages that do not change a row.
type selection struct {
	source       Source
	kept         *result
	pass, passes uint64

	rows     map[rowID]*row
	fields   map[field]struct{} // fields that are written later
	types    map[string]bool    // types with a later message on this side of the reset
	controls map[string]bool
	deleted  int // memory of the deleted rows
}

type row struct {
	deleted bool
	// The location of the last delete in the source. The length is 0 once that message is kept.
	length int32
	at     int64
}

type field struct {
	row  *row
	name string
}

// rowBytes is about the memory of an entry in selection.rows, without its strings.
const rowBytes = 96

var errTooManyDeletes = errors.New("the deleted rows do not fit into memory")

func newSelection(source Source, kept *result, pass, passes uint64) *selection {
	return &selection{
		source:   source,
		kept:     kept,
		pass:     pass,
		passes:   passes,
		rows:     map[rowID]*row{},
		fields:   map[field]struct{}{},
		types:    map[string]bool{},
		controls: map[string]bool{},
	}
}

func (s *selection) visit(text []byte, at int64) error {
	switch m := parse(text); m.kind {
	case kindWrite, kindDelete:
		return s.visitChange(m, text, at)
	case kindControl:
		if !addNew(s.controls, m.control) {
			return nil
		}
		if m.control == controlReset {
			clear(s.types)
		}
	case kindIrregular:
		if err := s.keepDelete(s.rows[m.row]); err != nil {
			return err
		}
	}
	if s.pass > 0 {
		return nil
	}
	return s.kept.keep(text, at)
}

// addNew adds a text to a set, and reports whether it is new there.
func addNew(set map[string]bool, text string) bool {
	if set[text] {
		return false
	}
	set[strings.Clone(text)] = true
	return true
}

func (s *selection) visitChange(m parsed, text []byte, at int64) error {
	lastOfType := addNew(s.types, m.row.kind)
	if len(s.types) > s.kept.limits.Fields {
		// Each type has a message in the fold, perhaps in another pass.
		return ErrTooLarge
	}
	if s.passes > 1 && xxhash.Sum64String(m.row.key)%s.passes != s.pass {
		return nil
	}
	r, known := s.rows[m.row]
	if !known {
		r = new(row)
		s.rows[rowID{strings.Clone(m.row.kind), strings.Clone(m.row.key)}] = r
	}
	switch {
	case r.deleted && lastOfType:
		return cmp.Or(s.keepDelete(r), s.kept.keep(text, at))
	case r.deleted:
	case m.kind == kindDelete:
		s.deleted += rowBytes + len(m.row.kind) + len(m.row.key)
		if s.deleted > 2*s.kept.limits.Bytes {
			return errTooManyDeletes
		}
		r.deleted = true
		if lastOfType {
			return s.kept.keep(text, at)
		}
		r.at, r.length = at, int32(len(text))
	case s.addFields(r, m.value) || !known || lastOfType:
		if s.kept.fields > s.kept.limits.Fields {
			return ErrTooLarge
		}
		return s.kept.keep(text, at)
	}
	return nil
}

// keepDelete keeps the last delete of a row, which may be nil, because an earlier message stays.
func (s *selection) keepDelete(r *row) error {
	if r == nil || r.length == 0 {
		return nil
	}
	text := make([]byte, r.length)
	if err := s.source.Read(text, r.at); err != nil {
		return err
	}
	r.length = 0
	return s.kept.keep(text, r.at)
}

// addFields reports whether a value has a field that no later message writes.
func (s *selection) addFields(r *row, value []byte) (added bool) {
	for name := range fieldNames(value) {
		if _, written := s.fields[field{r, name}]; !written && s.kept.fields <= s.kept.limits.Fields {
			s.fields[field{r, strings.Clone(name)}], added = struct{}{}, true
			s.kept.fields++
		}
	}
	return added
}
