package recovery

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"sync/atomic"
)

// record is the body of one write. Through before, it also stands for the content of a stream up to
// its end. A fork shares the records that it inherits.
type record struct {
	before *record
	marker string // unique in a history
	count  int    // of records up to this one
	end    int

	life       *life // that wrote it
	generation int   // number of recoveries before it was written
	// renewable is set if the record was a stream's last one at a recovery from directories, which
	// may give it a new offset.
	renewable bool
}

// markers matches the marker of any record.
func markers() *regexp.Regexp { return regexp.MustCompile(`<record \d{8}>`) }

// newRecord returns the record that follows another, or the first one. Its size depends only on its
// place, so a history that replaces a lost one has other bytes between the same positions.
func newRecord(before *record, of *life, generation int, serial *atomic.Int64) *record {
	r := &record{before: before, life: of, generation: generation, marker: fmt.Sprintf("<record %08d>", serial.Add(1))}
	if before != nil {
		r.count = before.count
	}
	r.count++
	hash := int(crc32.ChecksumIEEE(fmt.Append(nil, of.name, r.count)))
	size := len(r.marker) + hash%500
	if hash%7 == 0 {
		size += 40 << 10 // fills journal segments and cold objects
	}
	r.end = before.position() + size
	return r
}

// position is the number of bytes up to the end of the record, and 0 for nil.
func (r *record) position() int {
	if r == nil {
		return 0
	}
	return r.end
}

func (r *record) body() []byte {
	return append([]byte(r.marker), bytes.Repeat([]byte{'.'}, r.end-r.before.position()-len(r.marker))...)
}

// content returns all bytes up to the end of the record.
func (r *record) content() []byte {
	content := make([]byte, r.position())
	for ; r != nil; r = r.before {
		copy(content[r.before.position():], r.body())
	}
	return content
}

// common returns the last record that two contents share, or nil.
func common(a, b *record) *record {
	for a != b && a != nil && b != nil {
		if a.count > b.count {
			a = a.before
		} else {
			b = b.before
		}
	}
	if a != b {
		return nil
	}
	return a
}

// life is a stream from its creation to its deletion.
type life struct {
	name     string
	producer string
	source   *state // of a fork: the state that it was forked from
	deleted  bool   // a deletion was sent
}

// state is a stream after an operation.
type state struct {
	life    *life   // nil if the stream does not exist
	last    *record // nil likewise
	appends int     // by the producer of the life
	// marker is that of the write that led here, if finding it in a journal proves that the journal
	// has this state. A write that was sent twice may also be in an entry that was discarded.
	marker string
	// safe is set once the state is known to be in what the next recovery starts from.
	safe bool
}

func (s *state) String() string {
	if s.life == nil {
		return "absent"
	}
	return fmt.Sprintf("%d bytes up to %s", s.last.end, s.last.marker)
}

// sourceAtRisk reports whether a fork inherits bytes that may not have survived. The fork may then
// lose these, but not its own, and the recovery must say so. A deleted source is removed with its last
// fork, so a fork that comes back after its own deletion may also find it gone.
func (s *state) sourceAtRisk() bool {
	source := s.source()
	return source != nil && (!source.safe || s.life.deleted && source.life.deleted || source.sourceAtRisk())
}

// source returns the state that a fork was created from, and otherwise nil.
func (s *state) source() *state {
	if s.life == nil {
		return nil
	}
	return s.life.source
}

// stream is what the test knows of one name. One worker at a time uses it.
type stream struct {
	name string
	// states are the last verified state and those since. The last one is not acknowledged if pending is set.
	states  []*state
	pending bool
	tail    string // offset of the end of the current state
	forked  bool   // a fork may keep the name in use after a deletion
	retried bool   // an earlier attempt of a request may still be under way

	offsets map[string]issued
	etags   map[string]page
}

// issued is what an offset named when a server returned it.
type issued struct {
	life *life
	last *record
}

// page is a response that had an ETag.
type page struct {
	from string
	last *record
}

func newStream(name string) *stream {
	return &stream{name: name, states: []*state{{safe: true}}, offsets: map[string]issued{}, etags: map[string]page{}}
}

// current is the last acknowledged state.
func (s *stream) current() *state { return s.acknowledged()[len(s.acknowledged())-1] }

func (s *stream) acknowledged() []*state {
	if s.pending {
		return s.states[:len(s.states)-1]
	}
	return s.states
}

// noteOffset records that a server returned an offset for the end of a state.
func (s *stream) noteOffset(offset string, at *state) error {
	s.tail = offset
	if earlier, ok := s.offsets[offset]; ok && earlier.last != at.last {
		return fmt.Errorf("%s: offset %s was issued after %s, and again after %s", s.name, offset, earlier.last.marker, at.last.marker)
	}
	s.offsets[offset] = issued{at.life, at.last}
	return nil
}

// noteETag records the ETag of a page.
func (s *stream) noteETag(etag string, p page) error {
	if earlier, ok := s.etags[etag]; etag == "" || ok && earlier.last != p.last {
		return fmt.Errorf("%s: the ETag %q of the page up to %s is empty, or was issued for other bytes", s.name, etag, p.last.marker)
	}
	s.etags[etag] = p
	return nil
}

// outcomes has, by name, the states in which a stream may be after an action, oldest first.
type outcomes map[string][]*state

// model is all streams of a history.
type model struct {
	streams    []*stream
	generation int
	serial     atomic.Int64
}

// secureAcknowledged records that everything that was acknowledged survives.
func (m *model) secureAcknowledged() {
	for _, s := range m.streams {
		secure(s.acknowledged())
	}
}

// secureFound records that the writes with the given markers survive, and with them all earlier
// operations on their streams. It returns how many states were not known to survive before.
func (m *model) secureFound(found map[string]bool) (secured int) {
	for _, s := range m.streams {
		for i, st := range s.acknowledged() {
			if found[st.marker] {
				secured += secure(s.states[:i+1])
			}
		}
	}
	return secured
}

func secure(states []*state) (secured int) {
	for _, s := range states {
		if !s.safe {
			s.safe = true
			secured++
		}
	}
	return secured
}

// outcomes returns the last safe state of each stream, and all later ones.
func (m *model) outcomes() outcomes {
	all := outcomes{}
	for _, s := range m.streams {
		first := len(s.states) - 1
		for !s.states[first].safe {
			first--
		}
		all[s.name] = slices.Clone(s.states[first:])
	}
	return all
}
